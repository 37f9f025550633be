"""Creates and describes topics, and names the internal ones."""

import random
from collections.abc import Callable, Collection, Iterable, Mapping
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from itertools import groupby, product
from typing import NamedTuple

from confluent_kafka import KafkaError, KafkaException, TopicCollection
from confluent_kafka.admin import (
    ClusterMetadata,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
    ResourceType,
    TopicDescription,
)

from bridge.core.model.cursor import TopicIdentity
from bridge.errors import OperatorError, SetupError, UnavailableError
from bridge.kafka.acl.errors import AclError
from bridge.kafka.admin.topic_requirements import missing_topic
from bridge.kafka.admin.topic_settings import (
    IN_SYNC,
    NO_LIMIT_MS,
    SAFE_REPLICAS,
    UNCLEAN_ELECTIONS,
    TopicDefaults,
    accepted_settings,
    in_sync_settings,
    is_refusal,
    optional_settings,
    require_accepted,
)
from bridge.kafka.client.admin_calls import CALL_TIMEOUT_S, await_result, fetch_metadata
from bridge.kafka.client.deadline import Deadline
from bridge.kafka.client.errors import kafka_errors, outage, to_bridge_error
from bridge.kafka.client.kept import KEPT_LIMIT_S
from bridge.kafka.client.lifecycle import create_client
from bridge.kafka.client.offsets import KafkaOffsets, OffsetKind, PartitionId
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.client.stale_metadata import existing_on_controller, retry_on_stale_metadata
from bridge.logs import get_logger
from bridge.records.topic_facts import TopicFacts
from bridge.records.topic_names import collision_key
from bridge.retry import attempts

__all__ = [
    "KafkaTopics",
    "cursor_topic_name",
    "dead_letter_topic_name",
    "heads_topic_name",
    "parked_topic_name",
]


_Described = Mapping[str, TopicDescription]
_UNKNOWN_TOPIC = (KafkaError.UNKNOWN_TOPIC_OR_PART, KafkaError._NOENT)
_NO_ASSIGNMENT = (KafkaError.INVALID_REPLICATION_FACTOR, KafkaError.TOPIC_ALREADY_EXISTS)

_log = get_logger("bridge.kafka")

_METADATA_PAUSE_S = 0.02

_RECORDS_PER_REQUEST = 2_000
"""A controller writes a record for each new topic, partition and setting, and refuses 10,000."""

_BROKER_LEFT = ("_DESTROY", "_DESTROY_BROKER")
"""librdkafka fails the requests to a broker that has left the cluster. That is no outage."""


def cursor_topic_name(app: str, journal: str) -> str:
    """Return the name of the compacted topic for a journal's cursors."""
    return f"{app}--{journal}--cursors"


def parked_topic_name(app: str, journal: str) -> str:
    """Return the name of the compacted topic for a journal's parked entities."""
    return f"{app}--{journal}--parked"


def dead_letter_topic_name(app: str, journal: str) -> str:
    """Return the name of the topic for the events of parked entities."""
    return f"{app}--{journal}--dlq"


def heads_topic_name(app: str, journal: str) -> str:
    """Return the name of the compacted topic for a journal's published heads."""
    return f"{app}--{journal}--heads"


class _Shape(NamedTuple):
    """What a new topic is created with."""

    partitions: int
    replicas: int
    settings: Mapping[str, str]


class KafkaTopics:
    """Topic administration; every call raises errors of :mod:`bridge.errors`."""

    def __init__(self, settings: KafkaSettings, defaults: TopicDefaults) -> None:
        self._admin = create_client(settings.admin_class, settings.administrator())
        self._is_kept = False
        self._offsets = KafkaOffsets(settings)
        self._connection = settings
        self.defaults = defaults

    def ensure(
        self, names: Iterable[str], config: Mapping[str, str] | None = None
    ) -> dict[str, TopicFacts]:
        """Create the missing topics, by default as tag topics, and return the facts of all."""
        wanted = list(names)
        described = self._describe(wanted)
        missing = [name for name in wanted if name not in described]
        missing.sort(key=self.defaults.is_compacted)
        for settings, alike in groupby(missing, self.defaults.settings_of):
            self.create(alike, self.defaults.partitions, config or settings)
        return self.facts(wanted)

    def create(self, names: Iterable[str], partitions: int, config: Mapping[str, str]) -> None:
        """Create topics and wait until they have leaders; existing ones are left as they are.

        Tuning that the cluster's policy refuses is dropped with a warning.

        Raises:
            SetupError: creating topics is turned off, or the cluster rejects their settings.
        """
        names = list(names)
        if not self.defaults.create:
            raise missing_topic(", ".join(names))
        self._refuse_collisions(names)
        if not names:
            return
        shape = self._shape(names[0], partitions, config)
        size = max(1, _RECORDS_PER_REQUEST // (1 + partitions + len(shape.settings)))
        batches = (names[at : at + size] for at in range(0, len(names), size))
        created = [name for batch in batches for name in self._create(batch, shape)]
        described = self._await(names)
        # Metadata names a leader some time before that broker has the log and serves it.
        self._list_offsets(_partitions(described[name] for name in created), OffsetKind.END)

    def refused_tuning(self, name: str, partitions: int, config: Mapping[str, str]) -> list[str]:
        """Return the settings that `create` would drop; nothing is created.

        Raises:
            BridgeError: `create` would fail.
        """
        shape = self._shape(name, partitions, config)
        if self._refusal_of(name, shape, shape.settings) is None:
            return []
        return list(self._negotiate(name, shape)[1])

    def _create(self, names: list[str], shape: _Shape) -> list[str]:
        """Create topics in one request, and return those that did not exist."""
        errors = self._request_creation(names, shape, validate_only=False)
        refused = [name for name, error in errors.items() if is_refusal(error)]
        while refused:  # a policy may differ by name, but mostly one negotiation serves all
            accepted, dropped = self._negotiate(refused[0], shape)
            reduced = shape._replace(settings=accepted)
            again = self._request_creation(refused, reduced, validate_only=False)
            errors = {name: error for name, error in errors.items() if name not in refused} | again
            for name, setting in product((n for n in refused if n not in again), dropped):
                _log.warning(
                    "topic_setting_dropped",
                    topic=name,
                    setting=f"{setting}={shape.settings[setting]}",
                    reason=dropped[setting],
                )
            refused = [name for name in refused[1:] if name in again and is_refusal(again[name])]
        for name, error in errors.items():
            if error.code() != KafkaError.TOPIC_ALREADY_EXISTS:
                raise to_bridge_error(KafkaException(error), f"creating topic {name}")
        return [name for name in names if name not in errors]

    def _negotiate(self, name: str, shape: _Shape) -> tuple[dict[str, str], dict[str, str]]:
        try:
            brokers = list(self.broker_settings().values())
        except AclError, SetupError:
            brokers = []
        optional = optional_settings(shape.settings, brokers) - self.defaults.config.keys()
        return accepted_settings(
            name, shape.settings, optional, partial(self._refusal_of, name, shape)
        )

    def _refusal_of(self, name: str, shape: _Shape, settings: Mapping[str, str]) -> str | None:
        shape = shape._replace(settings=settings)
        error = self._request_creation([name], shape, validate_only=True).get(name)
        if error is None or error.code() == KafkaError.TOPIC_ALREADY_EXISTS:
            return None
        if not is_refusal(error):
            raise to_bridge_error(KafkaException(error), f"validating the settings of topic {name}")
        return error.str()

    def _request_creation(
        self, names: list[str], shape: _Shape, *, validate_only: bool
    ) -> dict[str, KafkaError]:
        """Return the error of each topic that has one."""
        partitions, replicas, settings = shape
        requests = self._admin.create_topics(
            [NewTopic(name, partitions, replicas, config=dict(settings)) for name in names],
            validate_only=validate_only,
            operation_timeout=CALL_TIMEOUT_S,
            request_timeout=CALL_TIMEOUT_S,
        )
        errors: dict[str, KafkaError] = {}
        for name in names:
            try:
                self._result(requests[name])
            except KafkaException as e:
                errors[name] = e.args[0]
                require_accepted(name, errors[name], self.defaults.config)
        return errors

    def _result[T](self, request: Future[T]) -> T:
        return await_result(request, settings=self._connection)

    def grow(self, name: str, partitions: int) -> None:
        """Give an internal topic more partitions, and wait until they are there."""
        future = self._admin.create_partitions(
            [NewPartitions(name, partitions)],
            operation_timeout=CALL_TIMEOUT_S,
            request_timeout=CALL_TIMEOUT_S,
        )[name]
        with kafka_errors(f"giving topic {name} {partitions} partitions"):
            self._result(future)
        for _ in attempts(Deadline(CALL_TIMEOUT_S), _METADATA_PAUSE_S):
            if len(self._describe([name])[name].partitions) >= partitions:
                return
        raise outage(
            f"the new partitions of topic {name} do not appear",
            "check the brokers' controller and metadata, then try again",
        )

    def facts(self, names: Iterable[str]) -> dict[str, TopicFacts]:
        """Return the facts of the topics that exist."""
        return {name: facts for name, (facts, _) in self.facts_and_settings(names).items()}

    def partition_count(self, name: str) -> int:
        """Return a topic's number of partitions; 0 if it does not exist."""
        facts = self.facts([name]).get(name)
        return facts.partitions if facts else 0

    def facts_and_settings(
        self, names: Iterable[str]
    ) -> dict[str, tuple[TopicFacts, dict[str, str]]]:
        """Return the facts and all settings of the topics that exist."""

        def request(topics: _Described) -> dict[str, tuple[TopicFacts, dict[str, str]]]:
            what = f"the settings of {', '.join(topics)}"
            settings = self._settings(ResourceType.TOPIC, topics, what)
            return {name: (_facts(topics[name], found), found) for name, found in settings.items()}

        return self._of_existing(names, request)

    def identities(self, names: Iterable[str]) -> dict[str, TopicIdentity]:
        """Return id and partition count of the topics that exist; cheaper than `facts`."""
        return {
            name: TopicIdentity(name, str(found.topic_id), len(found.partitions))
            for name, found in self._describe(names).items()
        }

    def existing(self) -> list[str]:
        """Return the names of all topics that this client may see."""
        return sorted(self._metadata("listing topics").topics)

    def first_with_records(self, names: Iterable[str]) -> str | None:
        """Return one of these topics that holds, or once held, a record; None if all are unused."""
        ends = self._of_existing(
            names, lambda topics: self._list_offsets(_partitions(topics.values()), OffsetKind.END)
        )
        return next((topic for (topic, _), end in ends.items() if end > 0), None)

    def await_visible(self, names: Iterable[str], limit_s: float = CALL_TIMEOUT_S) -> None:
        """Wait until the last stable offset of every partition has reached its high watermark.

        Records can stay invisible for some ms after their commit.

        Raises:
            UnavailableError: a transaction stays open for longer than `limit_s`.
        """
        deadline = Deadline(limit_s)
        where = _partitions(self._describe(names).values())
        for _ in attempts(deadline, _METADATA_PAUSE_S):
            if (hidden := self._hidden(where)) is None:
                return
        raise UnavailableError(
            f"Kafka: the end of {hidden} is hidden by an open transaction",
            "everything is published; readers see it once that transaction ends",
            code="kafka-open-transaction",
        )

    def _hidden(self, tps: list[PartitionId]) -> str | None:
        stable = self._list_offsets(tps, OffsetKind.STABLE)
        ends = self._list_offsets(tps, OffsetKind.END)
        hidden = (tp for tp, end in ends.items() if stable[tp] < end)
        return next((f"{topic}[{partition}]" for topic, partition in hidden), None)

    def _list_offsets(self, tps: list[PartitionId], kind: OffsetKind) -> dict[PartitionId, int]:
        with kafka_errors("listing topic offsets"):
            responses = self._offsets.of(tps, kind)
        return {tp: answer.offset for tp, (answer,) in responses.items()}

    def broker_count(self) -> int:
        """Return the number of brokers. An offline broker is not listed, but its replicas are."""
        cluster = self._metadata("counting brokers")
        partitions = (
            partition
            for topic in cluster.topics.values()
            for partition in topic.partitions.values()
        )
        return len(
            {
                *cluster.brokers,
                *(broker for partition in partitions for broker in partition.replicas),
            }
        )

    def broker_settings(self) -> dict[str, dict[str, str]]:
        """Return each broker's settings, by broker id."""
        brokers = [str(broker) for broker in self._metadata("listing brokers").brokers]
        return self._settings(ResourceType.BROKER, brokers, "broker settings")

    def _settings(
        self, kind: ResourceType, names: Iterable[str], what: str
    ) -> dict[str, dict[str, str]]:
        resources = [ConfigResource(kind, name) for name in names]
        # Only a broker itself reports its settings, so each needs its own request.
        apart = kind is ResourceType.BROKER
        calls = [[r] for r in resources] if apart else [resources] if resources else []
        responses: dict[ConfigResource, dict[str, ConfigEntry]] = {}
        try:
            for call in calls:
                responses |= retry_on_stale_metadata(partial(self._describe_configs, call))
        except KafkaException as e:
            error, code = to_bridge_error(e, f"requesting {what}"), e.args[0].code()
            is_refused = code >= KafkaError.UNKNOWN and code != KafkaError.REQUEST_TIMED_OUT
            if apart and is_refused and not isinstance(error, AclError):
                # Managed clusters hide their brokers' settings, each with another error code.
                raise SetupError(error.what, "ask the cluster's operator for them") from e
            raise error from e
        return {
            resource.name: {k: e.value for k, e in entries.items() if e.value is not None}
            for resource, entries in responses.items()
        }

    def _describe_configs(
        self, resources: list[ConfigResource]
    ) -> dict[ConfigResource, dict[str, ConfigEntry]]:
        requests = self._admin.describe_configs(resources, request_timeout=CALL_TIMEOUT_S)
        return {resource: self._result(request) for resource, request in requests.items()}

    def _metadata(self, doing: str) -> ClusterMetadata:
        with kafka_errors(doing):
            return fetch_metadata(self._admin, self._connection, None, CALL_TIMEOUT_S)

    def _of_existing[T](self, names: Iterable[str], request: Callable[[_Described], T]) -> T:
        """Make a request about the topics that exist, and again if one is deleted meanwhile."""
        topics = self._describe(names)
        try:
            return request(topics)
        except UnavailableError as e:
            cause = e.__cause__
            if not isinstance(cause, KafkaException) or cause.args[0].code() not in _UNKNOWN_TOPIC:
                raise
            left = self._describe(topics)
            if len(left) == len(topics):
                raise
        return self._of_existing(left, request)

    def _describe(self, names: Iterable[str]) -> dict[str, TopicDescription]:
        """Describe the topics that exist, confirming absent ones with the controller."""
        names = list(names)
        found = self._describe_known(names)
        absent = [name for name in names if name not in found]
        if absent and (late := existing_on_controller(self._admin, absent)):
            found |= self._await(late)
        return found

    def _describe_known(
        self, names: Collection[str], *, is_repeat: bool = False
    ) -> dict[str, TopicDescription]:
        """Ask the broker that the cluster last named as its controller, which may be any.

        A client keeps waiting for that broker after it has stopped, so one that has been used is
        treated as in `bridge.kafka.client.kept`.
        """
        self._admin.poll(0)  # drains the client's log queue
        if not names:
            return {}
        is_kept, self._is_kept = self._is_kept, True
        futures = self._admin.describe_topics(
            TopicCollection(list(names)),
            request_timeout=KEPT_LIMIT_S if is_kept else CALL_TIMEOUT_S,
        )
        found = {}
        for name, future in futures.items():
            try:
                found[name] = self._result(future)
            except KafkaException as e:
                if e.args[0].code() != KafkaError.UNKNOWN_TOPIC_OR_PART:
                    settings = self._connection
                    self._admin = create_client(settings.admin_class, settings.administrator())
                    self._is_kept = False
                    if (is_kept or e.args[0].name() in _BROKER_LEFT) and not is_repeat:
                        return self._describe_known(names, is_repeat=True)
                    servers = settings.bootstrap_servers
                    raise to_bridge_error(e, f"describing topic {name} on {servers}") from e
        return found

    def _await(self, names: Collection[str]) -> dict[str, TopicDescription]:
        """Describe existing topics, waiting until they appear in the brokers' metadata."""
        for _ in attempts(Deadline(CALL_TIMEOUT_S), _METADATA_PAUSE_S):
            if len(found := self._describe_known(names)) >= len(names):
                return found
        raise outage(
            f"topics {', '.join(names)} exist but do not appear",
            "check the brokers' controller and metadata",
        )

    def _refuse_collisions(self, names: list[str]) -> None:
        """Reject names that differ only in '.' and '_', which collide in broker metrics."""
        forms = {collision_key(name): name for name in self.existing()}
        for name in names:
            other = forms.setdefault(collision_key(name), name)
            if other != name:
                raise OperatorError(
                    f"topics {name} and {other} differ only in '.' and '_': brokers refuse that",
                    "give one of the tags another topic name under topics.map",
                    code="topic-collision",
                )

    def _shape(self, name: str, partitions: int, config: Mapping[str, str]) -> _Shape:
        """Choose the replicas of a new topic, and add the ``min.insync.replicas`` that fits."""
        replicas = self.defaults.replication_factor
        needs_defaults = replicas == -1 or replicas >= SAFE_REPLICAS
        default_replicas, default_in_sync = self._default_replicas() if needs_defaults else (0, 0)
        if replicas == -1:
            is_enough = default_replicas >= SAFE_REPLICAS
            replicas = default_replicas if is_enough else self._possible_replicas(name)
        in_sync = in_sync_settings(replicas, default_in_sync)
        return _Shape(partitions, replicas, {**config, **in_sync, **config})  # in its order

    def _default_replicas(self) -> tuple[int, int]:
        """Return the brokers' defaults for all replicas and for those in sync; 0 if unknown."""
        cluster = self._metadata("listing brokers")
        with suppress(AclError, SetupError):
            ids = [str(broker) for broker in cluster.brokers]
            chosen = random.sample(ids, min(1, len(ids)))  # a retry must not wait for the same one
            for found in self._settings(ResourceType.BROKER, chosen, "broker settings").values():
                if default := found.get("default.replication.factor"):
                    return int(default), int(found.get(IN_SYNC, 0))
        # Kafka's own topics have replication factors of their own.
        topics = (topic for name, topic in cluster.topics.items() if not name.startswith("__"))
        return min((len(p.replicas) for t in topics for p in t.partitions.values()), default=0), 0

    def _possible_replicas(self, name: str) -> int:
        """Return `SAFE_REPLICAS`, or the number of brokers if there are fewer.

        A broker that is down must count, or the topic would lack its replica for good. Metadata
        shows it only if it has a replica already, but a KRaft controller knows each that has
        registered, and assigns replicas to it.
        """
        for replicas in range(SAFE_REPLICAS, self.broker_count(), -1):
            trial = _Shape(1, replicas, {})
            error = self._request_creation([name], trial, validate_only=True).get(name)
            if error is None or is_refusal(error):  # a policy is asked after the assignment
                return replicas
            if error.code() not in _NO_ASSIGNMENT:
                raise to_bridge_error(KafkaException(error), f"creating topic {name}")
        return min(SAFE_REPLICAS, self.broker_count())


def _replicas(topic: TopicDescription) -> int:
    return min((len(partition.replicas) for partition in topic.partitions), default=0)


def _partitions(topics: Iterable[TopicDescription]) -> list[PartitionId]:
    return [(topic.name, partition.id) for topic in topics for partition in topic.partitions]


def _facts(description: TopicDescription, settings: Mapping[str, str]) -> TopicFacts:
    def number(name: str, default: int) -> int:
        return int(settings[name]) if name in settings else default

    expires = settings.get("cleanup.policy") != "compact"
    return TopicFacts(
        name=description.name,
        topic_id=str(description.topic_id),
        partitions=len(description.partitions),
        max_message_bytes=number("max.message.bytes", 1_048_588),
        retention_ms=number("retention.ms", -1) if expires else -1,
        timestamp_before_max_ms=number("message.timestamp.before.max.ms", NO_LIMIT_MS),
        timestamp_after_max_ms=number("message.timestamp.after.max.ms", NO_LIMIT_MS),
        append_time=settings.get("message.timestamp.type") == "LogAppendTime",
        cleanup_policy=settings.get("cleanup.policy", "unknown"),
        retention_bytes=number("retention.bytes", -1) if expires else -1,
        replicas=_replicas(description),
        min_in_sync=number(IN_SYNC, 0) or None,
        unclean_elections=settings.get(UNCLEAN_ELECTIONS, "").lower() == "true",
    )
