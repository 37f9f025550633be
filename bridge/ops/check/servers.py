"""The read-only checks of `bridge check --connect`."""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import closing
from functools import cache

from bridge.admin.check_result import (
    CheckResult,
    Level,
    catch_errors,
    result_of_error,
    result_of_finding,
)
from bridge.admin.context import JournalContext
from bridge.admin.cursors import identity_mismatch, read_cursors_or_fail
from bridge.admin.health.bypassed import bypassed_finding, unseen_rows
from bridge.admin.health.clean_up import clean_up_report
from bridge.admin.health.id_reuse import id_reuse_problem
from bridge.admin.health.lag import open_journal_health, unpublished_rows
from bridge.admin.health.slot import SWITCHOVER_HINT, retained_wal_problems, switchover_text
from bridge.admin.install_remarks import placement
from bridge.admin.topic_plan import TAG_ROWS
from bridge.adopt.configured import table_risks
from bridge.adopt.discover.differences import zone_problems
from bridge.config import Config
from bridge.core.model.cursor import Cursor, furthest_behind
from bridge.core.plurals import count_of
from bridge.errors import BridgeError, OperatorError, SetupError
from bridge.journals.ports.health import JournalHealth, Lag
from bridge.journals.registry import open_outbox_table
from bridge.journals.shared.restores.witness import IF_LOG_GAP, REANCHOR, ExplainedProblem
from bridge.kafka.admin.topic_requirements import missing_topic, topic_risks, uneven_partitions
from bridge.kafka.admin.topics import cursor_topic_name, heads_topic_name, parked_topic_name
from bridge.kafka.client.brokers import Brokers
from bridge.kafka.factory import kafka_settings, kafka_topics, routing_of
from bridge.kafka.state.cursors import CommittedCursor
from bridge.ops.check import brokers as broker_checks
from bridge.ops.check.brokers import check_acls, check_publisher
from bridge.ops.check.configuration import colliding_topics
from bridge.ops.check.poller_records import check_poller_records
from bridge.ops.check.schemas import check_registry
from bridge.ops.check.topics import (
    check_compacted_topic,
    check_dead_letter_topic,
    check_known_topics,
    check_tag_topic,
)
from bridge.records.routing import require_same_routing
from bridge.records.topic_facts import TopicFacts
from bridge.relay.hints import complete_hint
from bridge.relay.risks import hint_of, risk_refusal, risks_at_init, set_up_risks
from bridge.relay.start_check import ignored_start, require_first_cursor
from bridge.relay.take_over import TakeOver

__all__ = ["check_servers"]


def check_servers(config: Config, journals: list[str], now_ms: int) -> Iterator[CheckResult]:
    """Check the brokers, then each journal's database and topics.

    Args:
        now_ms: the current time, which event times are compared with.
    """
    cluster = Brokers(kafka_settings(config), kafka_topics(config))
    brokers = list(catch_errors(broker_checks.ABOUT, broker_checks.check_brokers(cluster.topics)))
    yield from brokers
    # An error has a code if it aborted the check: an outage or a refused connection.
    reachable = not any(check.level == "error" and check.code for check in brokers)
    if any(config.records_of(name).uses_registry for name in journals):
        yield from catch_errors("schema registry", check_registry(config))
    for name in journals:
        about, context = f"journal {name}", JournalContext(config, name, cluster)
        database = list(catch_errors(about, _check_database(context, now_ms)))
        yield from database
        if reachable:  # also before `bridge init`, while a configuration is still being written
            yield from check_poller_records(context)
        if reachable and not any(check.level == "error" for check in database):
            yield from catch_errors(about, _JournalTopics(context, now_ms).check())


def _check_database(context: JournalContext, now_ms: int) -> Iterator[CheckResult]:
    about = f"journal {context.name}"
    installer = context.open_installer()
    config, name = context.config, context.name
    if risks := [*risks_at_init(config, name), *table_risks(config, name)]:
        yield result_of_error(about, risk_refusal(name, risks))
    inspection = installer.inspect()
    yield from (result_of_finding(about, finding) for finding in inspection.findings)
    if any(finding.severity == "error" for finding in inspection.findings):
        return
    yield CheckResult("ok", about, "the database is reachable and prepared")
    if where := placement(context.journal, installer):
        yield CheckResult("ok", about, where)
    if context.journal.cleans_up:
        yield from catch_errors(about, _check_clean_up(context))
    yield from (found for found, _ in zone_problems(context.journal, about, now_ms))
    if unseen := bypassed_finding(context.name, unseen_rows(context)):
        yield result_of_finding(about, unseen)


def _check_clean_up(context: JournalContext) -> Iterator[CheckResult]:
    marks = context.journal.mark_sent
    try:
        with closing(open_outbox_table(context.config, context.name)) as table:
            (table.mark if marks else table.delete)(list(table.old_rows(0)))
            if context.journal.has_clean_up_queue:
                table.bundles(None, 0, only_due=False)
            lacks_times = table.has_rows_without_time()
    except BridgeError as e:
        if e.code != "database-privilege":
            raise
        need = "`mark_sent` needs UPDATE" if marks else "`delete_after_ms` needs DELETE"
        hint = f"{need}: run `bridge init` again, with --relay-role"
        raise SetupError(e.what, hint, code=e.code) from e
    about = f"journal {context.name}"
    done = "marked in" if marks else "deleted from"
    yield CheckResult("ok", about, f"published rows can be {done} its table")
    if lacks_times:
        what = "the clean-up never deletes the rows whose `columns.timestamp` is NULL"
        yield CheckResult("warning", about, what, "set their time, and give the column a default")
    if (report := clean_up_report(context)) and report.kept.get("refused") and report.error:
        what = f"the clean-up keeps {count_of(report.kept['refused'], 'row')}: {report.error}"
        yield CheckResult("warning", about, what, report.hint)


class _JournalTopics:
    """Checks the cursors and topics of a journal against its database."""

    def __init__(self, context: JournalContext, now_ms: int) -> None:
        self._context = context
        self._about = f"journal {context.name}"
        self._names = context.names
        self._now_ms = now_ms
        self._count_brokers = cache(context.topics.broker_count)

    def check(self) -> Iterator[CheckResult]:
        with closing(open_journal_health(self._context)) as health:
            tags = health.tags(TAG_ROWS, 10 * self._context.config.topics.max_topics)
            tag_topics = set(self._names.of_tags(tuple(tags)))
            check_publisher(self._context)
            acls = list(check_acls(self._context, tag_topics, self._context.topics.existing()))
            yield from acls
            if any(check.level == "error" for check in acls):
                return  # the checks below would only fail for the same reason
            yield from self._check_retained_wal(health)
            yield from self._check_internal_topics()
            try:
                found = read_cursors_or_fail(self._context)
            except OperatorError as e:
                yield result_of_error(self._about, e)
                return
            problems = (identity_mismatch(self._context, health, each.cursor) for each in found)
            mismatch = next(filter(None, problems), None)
            yield from self._check_cursors(found, health, mismatch)
            yield from self._check_risks(health, has_started=bool(found))
            yield from self._check_routing(found)
            cursor = furthest_behind(stored.cursor for stored in found)
            # A position says nothing about the rows of another database than its own.
            waiting = None if mismatch else unpublished_rows(self._context, health, cursor)
            yield from self._check_tag_topics(cursor, waiting, tag_topics)

    def _check_retained_wal(self, health: JournalHealth) -> Iterator[CheckResult]:
        kept, limit = health.kept_log(), self._context.journal.kept_log_max_bytes
        for what, hint in retained_wal_problems(self._context.name, kept, limit) if kept else ():
            yield CheckResult("warning", self._about, what, hint)

    def _check_risks(self, health: JournalHealth, *, has_started: bool) -> Iterator[CheckResult]:
        """Warn a journal that already runs of the risks that a new one would be refused."""
        risks = {risk.name: risk for risk in set_up_risks(self._context.config, self._context.name)}
        standbys = health.standby_slots()
        # The slot exists by now, and its copies say more than the standbys' settings.
        lacks_sync = bool(standbys and risks.pop("standby-without-slot", None))
        is_accepted = "standby-without-slot" in self._context.journal.accept_risks
        for risk in risks.values() if has_started else ():  # else `_check_first_start` has them
            yield CheckResult("warning", self._about, risk.what, hint_of([risk]))
        for standby in standbys:
            what = f"a switch-over {switchover_text(standby)}"
            if standby.state == "safe":
                yield CheckResult("ok", self._about, what)
            else:
                must_act = not is_accepted and (lacks_sync or standby.state == "unsafe")
                level: Level = "warning" if must_act else "note"
                yield CheckResult(level, self._about, what, SWITCHOVER_HINT)

    def _check_internal_topics(self) -> Iterator[CheckResult]:
        app, name = self._context.config.app, self._context.name
        compacted = {
            cursor_topic_name(app, name): "cursor",
            parked_topic_name(app, name): "parked entity",
        }
        if not self._context.journal.capabilities.has_commit_order:
            compacted[heads_topic_name(app, name)] = "published head"
        dead_letters = self._context.dead_letter_topic
        found = self._context.topics.facts_and_settings([*compacted, dead_letters])
        shards, defaults = self._context.config.relay.shards, self._context.topics.defaults
        for topic, kind in compacted.items():
            if topic in found:
                results = check_compacted_topic(self._about, kind, *found[topic], shards)
                yield from self._with_risks(found[topic][0], results)
            else:
                yield from self._check_creation(topic, shards, defaults.compacted_settings)
        copies = self._context.journal.is_outbox_from_log
        if dead_letters in found:
            facts, _ = found[dead_letters]
            usable = [CheckResult("ok", self._about, f"dead-letter topic {dead_letters}")]
            own = usable if copies else check_dead_letter_topic(self._about, facts)
            yield from self._with_risks(facts, own, only_copies=copies)
        else:
            settings = defaults.dead_letter_settings(copies=copies)
            yield from self._check_creation(dead_letters, defaults.partitions, settings)

    def _with_risks(
        self, topic: TopicFacts, results: Iterable[CheckResult], *, only_copies: bool = False
    ) -> Iterator[CheckResult]:
        """Add the settings that can lose records to a topic's results; with any, it is not ok."""
        risks = list(topic_risks(topic, self._count_brokers, only_copies=only_copies))
        yield from (result for result in results if not risks or result.level != "ok")
        yield from (CheckResult("warning", self._about, r.what, r.hint) for r in risks)

    def _check_creation(
        self, topic: str, partitions: int, settings: Mapping[str, str]
    ) -> Iterator[CheckResult]:
        if not self._context.topics.defaults.create:
            yield result_of_error(self._about, missing_topic(topic))
        elif refused := self._context.topics.refused_tuning(topic, partitions, settings):
            what = f"the cluster refuses {', '.join(refused)} for topic {topic}"
            hint = "the relay will use the cluster's defaults, and warn if they can lose records"
            yield CheckResult("warning", self._about, what, hint)

    def _check_cursors(
        self, found: list[CommittedCursor], health: JournalHealth, mismatch: str | None
    ) -> Iterator[CheckResult]:
        if not found:
            yield from catch_errors(self._about, self._check_first_start())
            return
        yield from catch_errors(self._about, self._check_start(found[0].cursor))
        shards = self._context.config.relay.shards
        if any(stored.cursor.shards != shards for stored in found):
            counted = count_of(found[0].cursor.shards, "shard")
            what = f"it has {counted}, the configuration says {shards}"
            hint = "set relay.shards to that, or change it with `bridge cursors reshard`"
            yield CheckResult("error", self._about, what, hint)
        if mismatch is not None:
            yield CheckResult("error", self._about, mismatch, self._remedy(mismatch))
            return
        yield CheckResult("ok", self._about, "the database matches the cursor")
        if refusal := id_reuse_problem(self._context, health, found[0].cursor):
            yield result_of_error(self._about, refusal)

    def _remedy(self, mismatch: str) -> str | None:
        if isinstance(mismatch, ExplainedProblem):
            error = OperatorError(mismatch, mismatch.hint, code="database-changed")
            complete_hint(error, self._context.config, self._context.name)
            return error.hint
        reads_log = self._context.journal.capabilities.reads_log
        return f"run `bridge init`, then {REANCHOR}. {IF_LOG_GAP}" if reads_log else REANCHOR

    def _check_first_start(self) -> Iterator[CheckResult]:
        require_first_cursor(self._context.config, self._context.name)
        start = self._context.journal.start
        yield CheckResult("ok", self._about, f"no cursor: the relay will start at: {start}")

    def _check_start(self, cursor: Cursor) -> Iterator[CheckResult]:
        if ignored := ignored_start(self._context.config, self._context.name, cursor):
            yield CheckResult("warning", self._about, ignored.what, ignored.hint)

    def _check_routing(self, found: list[CommittedCursor]) -> Iterator[CheckResult]:
        try:
            for stored in found:
                require_same_routing(
                    stored.cursor, routing_of(self._context.config, self._context.name)
                )
        except OperatorError as e:
            yield result_of_error(self._about, e)

    def _check_poller(self, topics: Iterable[TopicFacts]) -> Iterator[CheckResult]:
        take_over = TakeOver(self._context.config, self._context.name, self._context.brokers)
        if sign := take_over.running_poller(topics):
            hint = "if that was the poller, stop it: consumers get each event that it sends twice"
            yield CheckResult("warning", self._about, sign, hint)

    def _check_tag_topics(
        self, cursor: Cursor | None, waiting: Lag | None, tag_topics: set[str]
    ) -> Iterator[CheckResult]:
        stored = cursor.topics if cursor else ()
        known = {topic.name for topic in stored}
        limit = self._context.config.topics.max_topics
        wanted = known | tag_topics
        internal = {name for name in known if name.startswith(f"{self._context.config.app}--")}
        yield from self._check_names(wanted - internal, limit)
        found = self._context.topics.facts_and_settings(sorted(wanted))
        facts = {name: facts for name, (facts, _) in found.items()}
        yield from check_known_topics(self._about, stored, facts)
        if cursor is not None and self._context.journal.replaces_poller:
            yield from self._check_poller(facts[name] for name in sorted(facts.keys() - internal))
        yield from self._check_new_topics(sorted(tag_topics - known - found.keys()))
        event_times = self._context.config.records_of(self._context.name).timestamp == "event"
        for topic, settings in (found[name] for name in sorted(found.keys() - internal)):
            if problem := uneven_partitions(topic, self._context.config.relay.shards):
                yield CheckResult(
                    "error", self._about, problem, "recreate it with another partition count"
                )
            results = check_tag_topic(
                self._about,
                topic,
                settings,
                waiting,
                self._now_ms,
                event_times=event_times,
                compacted=self._names.is_compacted(topic.name),
            )
            yield from self._with_risks(topic, results)

    def _check_new_topics(self, names: list[str]) -> Iterator[CheckResult]:
        defaults = self._context.topics.defaults
        if defaults.create:  # all get the same settings, so one topic tests the user's
            names = names[:1] if defaults.config else []
        for name in names:
            yield from self._check_creation(name, defaults.partitions, defaults.settings_of(name))

    def _check_names(self, wanted: set[str], limit: int) -> Iterator[CheckResult]:
        for first, other in colliding_topics([*wanted, *self._context.topics.existing()]):
            if wanted & {first, other}:
                what = f"topics {first} and {other} differ only in '.' and '_': brokers refuse that"
                hint = "give one of the tags another topic name under topics.map"
                yield CheckResult("error", self._about, what, hint)
        for name in sorted(wanted):
            if owner := self._names.other_owner(name):
                what = f"a tag's topic {name} belongs to journal {owner}"
                yield CheckResult(
                    "error", self._about, what, "give the tag another name under topics.map"
                )
        if len(wanted) > limit:
            what = f"its tags need {len(wanted)} topics, topics.max_topics is {limit}"
            hint = "raise topics.max_topics, or select tags with topics.include and topics.exclude"
            yield CheckResult("error", self._about, what, hint)
