"""Build a projection's worker from the configuration."""

from collections.abc import Sequence

from bridge.config import Config
from bridge.core.model.cursor import Cursor
from bridge.errors import ConfigError
from bridge.kafka.acl.required import projection_group_name
from bridge.kafka.admin.log_ranges import LogRangeReader
from bridge.kafka.admin.topics import cursor_topic_name
from bridge.kafka.client.brokers import Brokers, brokers_of
from bridge.kafka.consume.group_consumer import GroupConsumer
from bridge.kafka.consume.membership import GroupInspector
from bridge.kafka.factory import read_parked, topic_names
from bridge.kafka.record_formats import payload_decoder
from bridge.kafka.state.cursors import latest_cursors
from bridge.layouts import reference
from bridge.projections.spec import ProjectionSpec
from bridge.projections.worker.claimer import PartitionClaimer
from bridge.projections.worker.loop import Worker
from bridge.projections.worker.ports import WorkerObserver
from bridge.projections.worker.store_checks import StoreChecks
from bridge.projections.worker.succession import PredecessorBarrier
from bridge.projections.worker.switch_barrier import SwitchBarrier
from bridge.records.cut_over import CutOver
from bridge.records.subscription import JournalTraits, Subscription
from bridge.records.user_headers import header_name

__all__ = ["assemble_worker", "journal_traits", "subscription_of"]


def assemble_worker(
    projection: ProjectionSpec,
    config: Config,
    brokers: Brokers | None = None,
    observer: WorkerObserver | None = None,
) -> Worker:
    """Create the worker of a projection, without starting it.

    Args:
        brokers: overrides the configured brokers.
    """
    brokers = brokers or brokers_of(config)
    topics, logs = brokers.topics, LogRangeReader(brokers.settings)
    group = projection_group_name(config.app, projection.name)
    former_group = projection_group_name(config.app, projection.replaces or "")
    settings, subscription = brokers.settings, subscription_of(projection, config)

    def cursors_of(topic: str) -> list[Cursor]:
        name = cursor_topic_name(config.app, subscription.journal_of(topic))
        return latest_cursors(settings, topics, name)

    def has_relay(topic: str) -> bool:
        journal = subscription.journal_of(topic)
        return is_relayed(config, journal, brokers, cursors_of(topic), topic)

    return Worker(
        projection,
        subscription,
        GroupConsumer(brokers.settings, group, check_crcs=brokers.check_crcs),
        topics,
        PartitionClaimer(projection, topics, logs),
        observer,
        payload_decoder(config),
        SwitchBarrier(projection, cursors_of),
        has_relay,
        StoreChecks(projection, GroupInspector(settings, group).total_offsets),
        PredecessorBarrier(projection, GroupInspector(settings, former_group).topics),
    )


def subscription_of(projection: ProjectionSpec, config: Config) -> Subscription:
    """Return the topics of a projection's tags in all journals.

    Raises:
        ConfigError: a tag has no topic.
    """
    names = {journal: topic_names(config, journal) for journal in config.journals}
    subscription = Subscription(projection.tags, names, journal_traits(config))
    if subscription.without_topic:
        raise ConfigError(
            f"projection {projection.name}: tag {subscription.without_topic[0]!r} is not relayed",
            "see topics.include and topics.exclude",
        )
    return subscription


def journal_traits(config: Config) -> dict[str, JournalTraits]:
    """Return the traits of all journals."""
    traits = {}
    for name, journal in config.journals.items():
        layout = journal.effective_layout
        header = header_name(reference(layout.identity).header) if layout.identity else ""
        is_outbox = layout.sequence_nr is None
        traits[name] = JournalTraits(layout.is_own, is_outbox, header, config.source_of(name))
    return traits


def is_relayed(
    config: Config, journal: str, brokers: Brokers, cursors: Sequence[Cursor], topic: str
) -> bool:
    """Return whether a journal's relay has written to a topic, or has taken it over; blocks.

    A projection would skip all records of a topic that only Debezium or another service writes.

    Raises:
        BridgeError: the brokers cannot be read.
    """
    if any(used.name == topic for cursor in cursors for used in cursor.topics):
        return True
    if not cursors:
        return False
    if config.journals[journal].replaces_poller:
        return True
    notes = read_parked(config, journal, brokers.topics, brokers.settings).notes
    cut_over = CutOver.from_notes(notes)
    return cut_over is not None and topic in cut_over.topics
