"""The relay: runs the state machine of `bridge.core.relay` against real databases and Kafka."""
