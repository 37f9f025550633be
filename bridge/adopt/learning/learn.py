"""Replace a proposal's guesses by what the poller's records show."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final, NamedTuple

from bridge.admin.text import listed
from bridge.adopt.discover.guessing import Guess, Guesses, bookkeeping_columns
from bridge.adopt.discover.proposal import JOURNAL, Proposal, Settings, revised
from bridge.adopt.discover.tables import text_at
from bridge.adopt.learning.content import ContentLearner
from bridge.adopt.learning.documents import parsed
from bridge.adopt.learning.evidence import Evidence
from bridge.adopt.learning.header_arrays import header_array_remedy
from bridge.adopt.learning.proof import differing_headers
from bridge.adopt.learning.routing import key_columns, partitioner_guess, topic_rule
from bridge.adopt.learning.sent_mark import needs_cut_over, sent_mark
from bridge.adopt.learning.sources import can_be_named, proved
from bridge.adopt.learning.times import record_time_guess, zone_guess
from bridge.config.shape import PartKeys, layout_violations, name_violations
from bridge.kafka.canonical_content import is_trace_header
from bridge.layouts import Layout, reference

__all__ = ["Learned", "learn"]

_TAG_KEYS: Final = ("tags", "tags_column", "tags_format", "tags_path")
_HEADER_KEYS: Final = ("event_type", "headers", "content_type")
_EMPTY: Final = (None, "", "{}", "[]", "null")
_DEFAULT_FORMS: Final = {"iso": {"digits": 3, "zone": "Z"}, "sql": {"digits": 0, "zone": "none"}}


class Learned(NamedTuple):
    """A proposal, and sentences about what the records show but no key of it states."""

    proposal: Proposal
    caveats: list[str]


def learn(settings: Settings, proposal: Proposal, evidence: Evidence) -> Learned:
    """Return the proposal with the poller's settings. The evidence must have pairs.

    Raises:
        ConfigError: no valid configuration has those settings.
    """
    return _Learner(settings, proposal, evidence).run()


class _Learner:
    """Each step revises the proposal, so that the next one works with the layout so far."""

    def __init__(self, settings: Settings, proposal: Proposal, evidence: Evidence) -> None:
        self._settings = settings
        self._proposal = proposal
        self._evidence = evidence
        self._caveats: list[str] = []

    def run(self) -> Learned:
        self._learn_sent_mark()
        if zone := zone_guess(self._evidence):
            self._set_columns({"timezone": zone})
        self._learn_value()
        self._learn_topic()
        self._learn_key()
        self._learn_partitioner()
        self._drop_guessed_headers()
        self._learn_metadata()
        self._learn_headers()
        self._unmark_own_headers()
        if record_time := record_time_guess(self._evidence, self._layout):
            self._revise(record_time=record_time)
        self._caveats += self._unseen()
        return Learned(self._proposal, self._caveats)

    @property
    def _layout(self) -> Layout:
        return self._proposal.config.journals[JOURNAL].effective_layout

    def _revise(self, **sections: Any) -> None:
        self._proposal = revised(self._settings, replace(self._proposal, **sections))

    def _set_columns(self, guesses: Guesses) -> None:
        self._revise(columns=self._proposal.columns | guesses)

    def _set_records(self, section: str, guesses: Guesses) -> None:
        short = {name: guess._replace(value=_short(guess.value)) for name, guess in guesses.items()}
        records = self._proposal.records
        self._revise(records={**records, section: records.get(section, {}) | short})

    def _learn_sent_mark(self) -> None:
        """A table with a poller is an outbox, whose events the relay numbers itself."""
        keys = {key: guess for key, guess in self._proposal.keys.items() if key != "start"}
        columns = {
            key: guess for key, guess in self._proposal.columns.items() if key != "sequence_nr"
        }
        columns["sent"] = sent_mark(self._evidence, self._layout)
        self._revise(keys=keys, columns=columns)
        deletes = columns["sent"].value is False and self._evidence.is_emptied
        if deletes and self._proposal.delete_after_ms is not None:
            reason = "deletes each published row, as the poller did"
            self._revise(keys=keys | {"delete_after_ms": Guess(0, reason)})
        layout = self._layout
        if needs_cut_over(columns["sent"]) and layout.identity not in (None, *layout.headers):
            reason = "with the row's id in each record, a repair knows which the poller has sent"
            self._set_columns({"headers": Guess([*layout.headers, layout.identity], reason)})

    def _learn_value(self) -> None:
        content = ContentLearner(self._evidence, self._layout)
        if whole := content.whole_value():
            self._set_columns({"payload": whole, **self._content_type(whole.value)})
            return
        members = content.members()
        if names := listed(content.unexplained):
            self._caveats.append(f"No column, path or constant gives the value's {names}.")
        payload = self._layout.payload
        sources = [guess.value.get("from", "") for guess in members.values()]
        if payload in sources:
            guess = proved(payload, len(self._evidence.pairs))
        elif members and self._evidence.table.stand_in_payload:
            guess = Guess(payload, "no record has it, but bridge needs one")
        else:
            guess = Guess(payload, "the poller's values do not hold it unchanged", unsure=True)
            # An envelope without any of it would publish events without their content.
            if not any(source.startswith(f'{payload}."') for source in sources):
                members = {}
        self._set_columns({"payload": guess})
        self._set_records("value", members)

    def _content_type(self, payload: str) -> Guesses:
        """Replace the guesses about another payload. A consumer gets the type only as a header."""
        if payload == self._layout.payload:
            return {}
        documents = (parsed(text_at(pair.row, payload)) for pair in self._evidence.pairs)
        is_json = all(isinstance(document, dict | list) for document in documents)
        return {
            "payload_format": Guess("text" if self._layout.binary else None),
            "content_type": Guess("application/json" if is_json else "text/plain"),
        }

    def _learn_topic(self) -> None:
        evidence = self._evidence
        rule = topic_rule(evidence, self._layout)
        if rule is None:
            self._caveats.append(f"No column decides between {listed(evidence.record_counts)}.")
            return
        columns = {
            key: guess for key, guess in self._proposal.columns.items() if key not in _TAG_KEYS
        }
        self._revise(columns=columns | rule.columns, topics=rule.topics)

    def _learn_key(self) -> None:
        before = self._proposal.columns.get("persistence_id")
        if found := key_columns(self._evidence, self._layout, before):
            self._set_columns(found)
            return
        value = before.value if before else list(self._layout.persistence_id)
        reason = "no column or path has the poller's key, so keys and their partitions change"
        self._set_columns({"persistence_id": Guess(value, reason, unsure=True)})

    def _learn_partitioner(self) -> None:
        if guess := partitioner_guess(self._evidence):
            self._revise(topics=self._proposal.topics | {"partitioner": guess})
        else:
            self._caveats.append("No partitioner of bridge's puts the keys where the poller has.")

    def _drop_guessed_headers(self) -> None:
        """Send no column that the records lack, except the row's id. Later steps add the others."""
        layout = self._layout
        sent = {name for pair in self._evidence.pairs for name in pair.record.headers}
        has_traces = any(map(is_trace_header, sent))

        def is_kept(name: str) -> bool:
            return name in sent or (has_traces and is_trace_header(name))

        columns = dict(self._proposal.columns)
        if layout.metadata:
            columns["metadata"] = self._unproved_metadata(layout.metadata)
        if not has_traces:
            columns.pop("trace_context", None)
        own = (layout.identity, layout.id, columns.get("trace_context", Guess(None)).value)
        kept = [name for name in layout.headers if name in own or is_kept(reference(name).header)]
        if kept != list(layout.headers):
            reason = "the poller's headers, and the row's id, by which bridge knows its records"
            columns["headers"] = Guess(kept, reason)
        placed = self._proposal.records.get("headers", {})
        headers = {name: guess for name, guess in placed.items() if is_kept(name)}
        self._revise(columns=columns, records={**self._proposal.records, "headers": headers})

    def _unproved_metadata(self, column: str) -> Guess:
        """A column that is named for headers stays if the records had no chance to show it."""
        if "header" in column.lower() and self._is_unused(column):
            return Guess(column, "by its name; no record shows it", unsure=True)
        return Guess(False, "the poller's records do not have it")

    def _learn_metadata(self) -> None:
        """Find a column whose members are headers, which may have other names in each row."""
        pairs = self._evidence.pairs
        for column, facts in self._evidence.table.columns.items():
            is_payload = column == reference(self._layout.payload).column
            if facts.kind not in ("text", "json") or is_payload or not can_be_named(column):
                continue
            objects = [parsed(pair.row[column]) or {} for pair in pairs]
            are_headers = (
                isinstance(members, dict) and members.keys() <= pair.record.headers.keys()
                for members, pair in zip(objects, pairs, strict=True)
            )
            if any(objects) and all(are_headers):
                self._set_columns({"metadata": proved(column, len(pairs))})
                return
        if remedy := header_array_remedy(self._evidence):
            self._caveats.append(remedy)

    def _learn_headers(self) -> None:
        content = ContentLearner(self._evidence, self._layout)
        headers: Guesses = {}
        traces: list[str] = []
        layout = self._layout
        stored_traces = {*self._proposal.records.get("headers", ()), *layout.carried}
        for name in differing_headers(self._proposal.config, JOURNAL, self._evidence):
            guess = content.header(name)
            if is_trace_header(name) and not (guess and guess.proved):
                # The poller puts in its own span, and bridge sends the stored one.
                if name not in stored_traces:
                    traces.append(name)
            elif guess and self._may_place(name, guess):
                headers[name] = guess
            else:
                self._caveats.append(f"bridge cannot send the poller's header {name}.")
        self._set_records("headers", headers)
        if traces:
            self._caveats.append(
                f"The poller's tracing adds {listed(traces)}. To continue traces, store their "
                "context in the row."
            )

    def _may_place(self, name: str, guess: Guess) -> bool:
        """Some names are reserved, such as that of the header with the row's id."""
        parts = {name: PartKeys.model_validate(guess.value)}
        return not [*name_violations({}, parts), *layout_violations({}, parts, self._layout)]

    def _unmark_own_headers(self) -> None:
        """These keys only add headers, which the poller's consumers do not read."""
        columns = self._proposal.columns
        keys = [key for key in _HEADER_KEYS if key in columns and columns[key].unsure]
        reason = "it only fills a header that bridge adds"
        self._set_columns({key: Guess(columns[key].value, reason) for key in keys})

    def _is_unused(self, source: str) -> bool:
        return all(text_at(pair.row, source) in _EMPTY for pair in self._evidence.pairs)

    def _unseen(self) -> Iterator[str]:
        evidence, layout = self._evidence, self._layout
        if evidence.copies:
            yield (
                f"{listed(evidence.copies)} also got these rows, later. bridge does not write "
                "there: check that a consumer does, and not the poller."
            )
        if layout.has_many_tables:
            yield f"Only the rows of {evidence.table} were compared with records."
        if types := evidence.unseen_values(layout.event_type):
            yield f"No record shows what the poller sends for {listed(types)}."
        known = {*layout.stored_names, *bookkeeping_columns(evidence.table)}
        unset = [
            name for name in evidence.table.columns if name not in known and self._is_unused(name)
        ]
        if unset:
            yield f"No record shows what the poller does with a value in {listed(unset)}."


def _short(keys: dict[str, Any]) -> object:
    """Return a part's keys without defaults, and a source alone as a string."""
    defaults = _DEFAULT_FORMS.get(keys.get("as", ""), {})
    stated = {key: value for key, value in keys.items() if defaults.get(key) != value}
    return keys["from"] if stated.keys() == {"from"} else stated
