"""Compare a proposal with the records of the table's poller, and improve it by them."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from bridge.admin.text import listed
from bridge.adopt.config_text import validated
from bridge.adopt.discover.database import DatabaseSurvey
from bridge.adopt.discover.guessing import Guess
from bridge.adopt.discover.poller import named_marks, sent_rows
from bridge.adopt.discover.proposal import JOURNAL, Proposal, Settings
from bridge.adopt.learning.evidence import Evidence, SeenRows, TopicSearch
from bridge.adopt.learning.learn import Learned, learn
from bridge.adopt.learning.proof import TopicProof, prove
from bridge.adopt.learning.sent_mark import needs_cut_over
from bridge.adopt.learning.topic_survey import TopicSurvey
from bridge.adopt.shadow.comparison import ShadowReport
from bridge.adopt.shadow.feed import open_feed
from bridge.adopt.shadow.run import ShadowRun, WatchProgress, first_rows
from bridge.config.env_source import read_environment
from bridge.errors import BridgeError, ConfigError
from bridge.kafka.client.deadline import Deadline
from bridge.kafka.client.settings import READER_GROUP, KafkaSettings
from bridge.kafka.factory import kafka_settings

__all__ = ["PollerComparison", "Search", "compare_with_poller"]

_SEARCH_LIMIT_S: Final = 30.0
"""With the time for the database and for the last reads, the command ends within a minute."""

_WATCH: Final = "If a poller deletes the rows that it has sent, add `--watch 60` while it runs."
_NO_RECORD: Final = "No record of a row was found. If you know the topics, name them with --topic."
_NO_ROW: Final = "rows are marked as sent, but none of the topic's last records holds a row"
_LOGIN: Final = (
    "For a proof, set TLS and the login in variables such as "
    "BRIDGE_KAFKA__PROPERTIES__SECURITY_PROTOCOL."
)
_ACLS: Final = f"For a proof, grant Read on the topics, and Describe on the group {READER_GROUP}."
_CUT_OVER: Final = (
    "Run `bridge cut-over`, with the poller stopped. Only the topics show which rows it has sent; "
    "without this step they are all sent again."
)


class Search(NamedTuple):
    """Where to look for a poller's records.

    Attributes:
        environ: may hold the properties of a Kafka login.
        topics: read these and the ones that the rows name; without any, search all topics.
        watch_s: follow the table and the topics for so long.
    """

    environ: Mapping[str, str]
    topics: Sequence[str] = ()
    watch_s: float = 0
    progress: WatchProgress = lambda _: None


class PollerComparison(NamedTuple):
    """The proposal after the comparison, and sentences for the operator.

    Attributes:
        account: says which topics were read.
        proof: the result for each of the poller's topics; empty if no record has a row.
        caveats: differences and open questions that no key of the configuration is marked for.
        shadow: the result of a watch, if it has shown a record of a row.
    """

    proposal: Proposal
    account: Sequence[str] = ()
    proof: Sequence[TopicProof] = ()
    caveats: Sequence[str] = ()
    next_steps: Sequence[str] = ()
    shadow: ShadowReport | None = None

    @property
    def has_failed(self) -> bool:
        """Whether consumers would get other records."""
        is_shadow_apart = self.shadow is not None and self.shadow.has_differences
        return is_shadow_apart or any(proof.difference for proof in self.proof)


def compare_with_poller(
    database: DatabaseSurvey, settings: Settings, proposal: Proposal, search: Search
) -> PollerComparison:
    """Return the proposal unchanged, with the reason, if no record of a row can be read."""
    layout = proposal.config.journals[JOURNAL].effective_layout
    # An outbox may have a column like a sequence number, but a framework's journal has no poller.
    if layout.is_event_store and proposal.keys["layout"].value != "custom":
        return PollerComparison(proposal)
    if not (proposal.table.rows or search.watch_s):
        return PollerComparison(proposal, [f"None was read, because the table is empty. {_WATCH}"])
    try:
        topics = TopicSurvey(_with_login(settings, search.environ))
        rows = SeenRows(database, proposal.table, layout)
        if not search.watch_s:
            return _compare(settings, proposal, search, rows, topics)
        topics.note_ends()
    except BridgeError as error:
        return PollerComparison(proposal, [f"None was read: {error.what}. {_remedy(error)}"])

    # The first rows serve to learn. Then they and all later ones put the result to the test.
    with open_feed(database, proposal.table, layout) as feed, topics:
        deadline = Deadline(search.watch_s)
        rows.add(watched := first_rows(feed, deadline, search.progress))
        found = _compare(settings, proposal, search, rows, topics)
        if not any(proof.compared for proof in found.proof):
            return found._replace(account=[*found.account, *filter(None, [feed.limit])])
        known = [proof.topic for proof in found.proof]
        run = ShadowRun(found.proposal.config, JOURNAL, proposal.table, feed, topics, known)
        return found._replace(shadow=run.run(deadline, search.progress, watched))


def _compare(
    settings: Settings, proposal: Proposal, search: Search, rows: SeenRows, topics: TopicSurvey
) -> PollerComparison:
    rows.refresh()
    has_all_kinds = rows.add_rare_kinds()
    layout = proposal.config.journals[JOURNAL].effective_layout
    payload = None if proposal.table.stand_in_payload else layout.payload
    finder = TopicSearch(topics, rows, payload, _SEARCH_LIMIT_S)
    evidence = finder.run(search.topics, searches_others=not search.topics)
    account = list(evidence.account)
    if not evidence.partitions:
        account.append("The brokers list no topic that this client may see.")
    elif missing := sorted(set(search.topics) - evidence.partitions.keys()):
        account.append(f"The brokers do not list {listed(missing)}.")
    if not evidence.pairs:
        return _without_pairs(proposal, evidence, account)
    report = _report(settings, proposal, evidence)
    caveats = list(report.caveats)
    if not has_all_kinds:
        caveats.append("Older rows may have further event types: the table is too large to search.")
    if unpaired := sorted(set(search.topics) - evidence.record_counts.keys()):
        caveats.append(f"No row was found for {listed(unpaired)}, so the file sends nothing there.")
    return report._replace(account=account, caveats=caveats)


def _without_pairs(proposal: Proposal, evidence: Evidence, account: list[str]) -> PollerComparison:
    table, layout = evidence.table, proposal.config.journals[JOURNAL].effective_layout
    marks = (sent_rows(table, column, value) for column, value in named_marks(table, layout))
    if not any(map(any, marks)):
        return PollerComparison(proposal, [*account, f"No record of a row was found. {_WATCH}"])
    reason = "rows are marked as sent, but no record holds it: the poller may send something else"
    columns = proposal.columns | {"payload": Guess(layout.payload, reason, unsure=True)}
    proofs = [TopicProof(topic, 0, 0, 0, _NO_ROW) for topic in evidence.unexplained]
    return PollerComparison(replace(proposal, columns=columns), [*account, _NO_RECORD], proofs)


def _remedy(error: BridgeError) -> str:
    """The error's own hint about a login would name keys of a file that does not exist yet."""
    if error.code == "kafka-acl":
        return _ACLS
    if error.code in ("kafka-host", "kafka-unavailable"):
        return "For a proof, check --bootstrap-servers and the brokers."
    return _LOGIN


def _report(settings: Settings, guessed: Proposal, evidence: Evidence) -> PollerComparison:
    try:
        learned = learn(settings, guessed, evidence)
    except ConfigError as error:
        learned = Learned(guessed, [f"No configuration gives the poller's records: {error.what}"])
    proposal, caveats = learned
    proofs = prove(proposal.config, JOURNAL, evidence)
    if differing := [proof.topic for proof in proofs if proof.difference]:
        caveats = [f"Consumers of {listed(differing)} would get other records.", *caveats]
    sent = proposal.columns.get("sent")
    next_steps = [_CUT_OVER] if sent and needs_cut_over(sent) else []
    return PollerComparison(proposal, (), proofs, caveats, next_steps)


def _with_login(settings: Settings, environ: Mapping[str, str]) -> KafkaSettings:
    """Add the variables that override the section ``kafka`` for every other command."""
    document = settings.document({"url": settings.url, "layout": "bridge"})
    overrides = read_environment(environ, ()).values.get("kafka")
    if isinstance(overrides, dict):
        document["kafka"] = overrides | document["kafka"]
    return kafka_settings(validated(document))
