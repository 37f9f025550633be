"""`bridge cut-over`: take the topics over from a stopped Debezium outbox connector or poller.

From `bridge init` on, the relay can read every event, also one whose row was deleted. The topics
show which of them the former producer has published. The command publishes the others, and leaves
cursors from which relays continue. The packages `connector` and `poller` supply the evidence.
"""
