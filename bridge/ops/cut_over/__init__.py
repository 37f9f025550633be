"""`bridge cut-over`: take the topics over from a stopped Debezium outbox connector or poller.

From `bridge init` on, the relay can read every event, also one whose row was deleted. The header
``id`` shows which of them the connector has published. The command publishes the others, and leaves
cursors from which relays continue. For a poller, the package `poller` makes the plan.
"""
