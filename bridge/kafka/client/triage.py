"""The table that classifies Kafka errors by what the relay must do.

librdkafka classifies errors (fatal, retriable, abortable) by what a producer can do next. A relay
can always do the same thing: close the producer, open a new one and read the cursor. The table
lists the codes for which that is not enough.
"""

from bridge.core.relay.effects import Verdict

__all__ = ["triage"]


_FENCED = frozenset(
    {
        # Another producer with our transactional id, or a time-out of our own transaction. Both
        # bump the epoch; only the cursor topic shows which it was.
        "_FENCED",
        "_FATAL",  # reported by a producer after it was fenced
        "PRODUCER_FENCED",
        "INVALID_PRODUCER_EPOCH",
    }
)

_STOP = frozenset(
    {
        # Retrying cannot help: configuration or broker version.
        "_INVALID_ARG",
        "_UNSUPPORTED_FEATURE",
        "_NOT_CONFIGURED",
        "UNSUPPORTED_VERSION",
        "UNSUPPORTED_FOR_MESSAGE_FORMAT",
        "INVALID_TRANSACTION_TIMEOUT",
        "INVALID_CONFIG",
        "INVALID_PARTITIONS",
        "TOPIC_EXCEPTION",  # name refused by the broker: illegal, or collides with another
        "POLICY_VIOLATION",
        "SASL_AUTHENTICATION_FAILED",
    }
)


def triage(name: str) -> Verdict:
    """Return the verdict for a Kafka error, by its code name (``_TIMED_OUT``, ``NOT_LEADER…``).

    Unlisted errors (time-outs, transport, leader elections, too few replicas or brokers, unknown or
    aborted transactions, deleted topics, withdrawn ACLs) lead to a new producer, which reads the
    cursor to learn what was committed. Nothing is ever skipped.

    That includes ``_AUTHENTICATION`` and ``_SSL``, which a connection dropped during the handshake
    also causes. `bridge.kafka.client.diagnosis` identifies a real refusal.
    """
    if name in _FENCED:
        return Verdict.FENCED
    if name in _STOP:
        return Verdict.STOP
    return Verdict.NEW_PRODUCER
