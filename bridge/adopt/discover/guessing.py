"""Guess a table's layout and `columns` from its names, types, keys and a few rows."""

import json
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

from bridge.adopt.discover.tables import TableFacts, key_text, plain_name
from bridge.layouts import THIRD_PARTY_LAYOUTS, Layout
from bridge.layouts.marks import MARK, STATUS, WHEN
from bridge.layouts.references import reference, written

__all__ = [
    "OPTIONAL_KEY",
    "Guess",
    "Guesses",
    "bookkeeping_columns",
    "is_outbox",
    "likelihood",
    "mappings",
    "mark_columns",
    "names_partition",
    "names_tenant",
    "names_topic",
    "numbered_by",
    "status_columns",
    "time_ms",
    "topic_columns",
    "unreadable_payload",
]


class Guess(NamedTuple):
    """The value of a configuration key, with its reason. None leaves the key out.

    Attributes:
        reason: becomes a comment in the file, so it must quote no value of a row.
        proved: a poller's records confirm it.
        seen: the values of rows that the reason speaks of. They go only to standard error.
    """

    value: Any
    reason: str = ""
    unsure: bool = False
    proved: bool = False
    seen: Collection[str] = ()


Guesses = dict[str, Guess]
"""The key ``layout``, and keys of ``columns``."""

OPTIONAL_KEY = "the key may be NULL; such a row is sent under its event id"

_OF = "(domain|integration|outbox)?(event|message|msg|evt)"
_ID = "(id|uuid|guid|identifier|key)"
_ENTITY = "(aggregate(root)?|agg|entity|stream|persistence|originator)"
# Patterns for names in lower case without separators, the likeliest first. A match of the first two
# is trusted if it is the only one.
_PAYLOAD: Final = (
    f"({_OF}|json|raw|serialized)?(payload|body)(json|bytes|text|data)?",
    f"({_OF}|json|raw|serialized)?(data|content)(json|bytes)?|(serialized)?{_OF}(json|value)?"
    "|(kafka|record)value",
    ".*(payload|body|envelope).*|value|json",
    "(?!meta).*(data|content|json|blob)|state|details|args|arguments|params|record",
)
_KEY: Final = (
    f"({_OF}|kafka|record|partition(ing)?|ordering|shard(ing)?)?(partition)?key|messagegroupid",
    f"{_OF}?{_ENTITY}{_ID}|stream(name)?",
    f"(subject|resource|object|business|reference|ref|group|partition|source|model|target){_ID}",
    "aggregate|entity|subject",
)
_TYPE: Final = (
    f"x?{_OF}(type|name|class|kind)(name|id)?|x?(payload|ce|detail)type",
    f"type(name|id)?|kind|x?valuetype|{_OF}",
    "name|class(name)?|(.*event|action|operation|command|data|body)(type|name)?|manifest|op",
    "routingkey",
)
_TOPIC: Final = (
    f"({_OF}|kafka|target|destination)?(topic|destination)(name)?",
    f"{_ENTITY}(type|name)",
    "category|(channel|queue|exchange)(name)?",
    "routingkey|subject",
)
_EVENT_ID: Final = (f"({_OF}|outbox)(id|uuid|guid|identifier)", "id|uuid|guid")
_TIME: Final = (
    f"(occurr?ed|occurrence|raised|{_OF}){WHEN}*{WHEN}",
    f"(created?|creation|inserted|added|enqueued|recorded|stored){WHEN}*|time(stamp)?|ts",
)
_METADATA: Final = (f"({_OF}|kafka|payload|record)?headers?(json)?", f"{_OF}?meta(data)?(json)?")
_WRAPPER: Final = "|".join((*_METADATA, *_PAYLOAD[:3], "context|properties|attributes"))
_SEQUENCE: Final = ".*(version|revision|position|playhead|seq(uence)?(n[or]|num|number)?)|number"
_NO_ENTITY: Final = (
    ".*(tenant|correlation|causation|trace|span|request|transaction|tx|idempotenc[ey]|dedup\\w*"
    "|lock|lease|worker|owner|instance|batch|schema|type|routing|session|user|actor|event|message)"
    + _ID
)
_BOOKKEEPING: Final = (
    ".*(attempt|retry|retries|error|exception|failure|failed|backoff|expir|heartbeat).*"
    "|.*((?<![bc])lock|(?<!re)lease)(ed)?(id|by|owner|token|until|at|on|time)?(utc|ms)?"
    "|(is)?(claim(ed)?(by|at|until|token|owner)|claimed|pending|un(sent|published|processed))"
    f"|(last|date)?(updated?|modified|modification){WHEN}*"
    f"|(last|next)(try|tried|run|sent|poll(ed)?){WHEN}*|(num|max)?tries|(try|fail|delivery)count"
    f"|(processed|published|sent|dispatched)by|processing(started)?{WHEN}*|worker(id)?"
    f"|dead(letter(ed)?)?({WHEN}*|reason)|status(changed|updated){WHEN}*"
)
_CONTENT_HASH: Final = "hash|digest|checksum|fingerprint|md5|sha[0-9]"
_PARTITION: Final = "(kafka|target)?partition(key|id|no|number)?"
_TENANT: Final = "tenant(id|uuid|key|code|name)?"
_NOT_A_SOURCE: Final = "inbox|incoming|received|consumed|deadletter|dlq|snapshot|archive|failed"
_STRINGS: Final = ("text", "enum")
_SCALARS: Final = (*_STRINGS, "uuid", "integer")
_DOCUMENTS: Final = ("text", "json", "bytes")
_UNREADABLE_DOCUMENTS: Final = ("oid", "xml", "hstore")
_TRUSTED: Final = 2
_DEPTH: Final = 3
_MAX_MEMBERS: Final = 200


def _parsed(value: object) -> object:
    try:
        return json.loads(value) if isinstance(value, str | bytes) else value
    except ValueError, RecursionError:
        return None


def _json_object(value: object) -> dict[str, Any] | None:
    found = _parsed(value)
    return found if isinstance(found, dict) else {} if found == [] else None


def _holds_json(table: TableFacts, name: str) -> bool:
    values = table.values(name)
    return bool(values) and all(_json_object(value) is not None for value in values)


def _members(table: TableFacts, column: str, path: tuple[str, ...] = ()) -> dict[str, str]:
    """Return the kinds of the members that all sampled values of a JSON column have."""
    documents = table.values(written(column, path))
    objects = [
        _json_object(document) or _json_object(_parsed(document)) or {} for document in documents
    ]
    found: dict[str, str] = {}
    for name in list(objects[0] if objects and len(path) < _DEPTH else ())[:_MAX_MEMBERS]:
        values = [document.get(name) for document in objects]
        if None in values or not re.fullmatch(r"[\w@.:-]+", name):
            continue
        if all(_json_object(value) for value in values):
            found[written(column, (*path, name))] = "json"
            if re.fullmatch(_WRAPPER, plain_name(name)):
                found |= _members(table, column, (*path, name))
        elif (types := set(map(type, values))) <= {str, int}:
            found[written(column, (*path, name))] = "text" if str in types else "integer"
    return found


def _ranked(
    patterns: tuple[str, ...], kinds: Collection[str], among: Mapping[str, str]
) -> dict[str, int]:
    """Return the names that match, the best first, each with the index of its pattern."""
    ranks: dict[str, int] = {}
    for rank, pattern in enumerate(patterns):
        for name, kind in among.items():
            if kind in kinds and re.fullmatch(pattern, plain_name(name)):
                ranks.setdefault(name, rank)
    return ranks


def _kinds(table: TableFacts) -> dict[str, str]:
    """Return the kinds of the columns that a configuration can name."""
    usable = (name for name in table.columns if name.isprintable() and '"' not in name)
    return {name: table.columns[name].kind for name in usable}


class _Guesser:
    """Assigns columns to the keys of ``columns``."""

    def __init__(self, table: TableFacts) -> None:
        self._table = table
        self._free = _kinds(table)
        self._paths: dict[str, str] = {}
        for name, kind in self._free.items():
            if kind in ("text", "json"):
                self._paths |= _members(table, name)
        self.found: Guesses = {}

    def run(self) -> Guesses:
        """Return the guesses; none if the table has no payload."""
        if self._payload():
            self._identity()
            self._type()
            self._key()
            self._tags()
            self._time()
            self._metadata()
        return self.found

    def _take(self, key: str, ranks: Mapping[str, int], warning: str = "") -> str | None:
        """Assign the best name that has values; the others become its alternatives."""
        if not ranks:
            return None
        name, *others = sorted(ranks, key=lambda name: not self._table.values(name))
        reason = "by its name" + (f"; {warning}" if warning else "") + _alternatives(others)
        is_empty = bool(self._table.rows) and not self._table.values(name)
        unsure = bool(others or warning) or is_empty or ranks[name] >= _TRUSTED or '"' in name
        self.found[key] = Guess(name, reason, unsure)
        if key != "event_type":  # a routing key also names the topic
            self._free.pop(name, None)
        return name

    def _candidates(self, patterns: tuple[str, ...], kinds: Collection[str]) -> dict[str, int]:
        """Rank the columns, and members of JSON unless a column has a trusted name."""
        columns = _ranked(patterns, kinds, self._free)
        if min(columns.values(), default=_TRUSTED) < _TRUSTED:
            return {name: rank for name, rank in columns.items() if rank <= _TRUSTED}
        members = _ranked(patterns[:_TRUSTED], kinds, self._paths)
        return columns | dict(sorted(members.items(), key=lambda entry: entry[0].count(".")))

    def _payload(self) -> bool:
        table = self._table
        if table.stand_in_payload:
            self.found["payload"] = Guess(table.stand_in_payload, "no column looks like one", True)
            self.found["content_type"] = Guess("text/plain")
            return True
        others = _ranked(
            (*_METADATA, ".*(error|exception|type|response).*"), _DOCUMENTS, self._free
        )
        others |= _ranked(_KEY[:_TRUSTED], ["bytes"], self._free)
        free = {name: kind for name, kind in self._free.items() if name not in others}
        ranks = _ranked(_PAYLOAD, _DOCUMENTS, free)
        documents = [name for name in free if free[name] != "text" or _holds_json(table, name)]
        documents = [name for name in documents if free[name] in _DOCUMENTS]
        if documents:  # a short string called `event` is the type
            ranks = {n: r for n, r in ranks.items() if n in documents or r == 0 or not table.rows}
            ranks |= {name: len(_PAYLOAD) for name in documents if name not in ranks}
        if (name := self._take("payload", ranks)) is None:
            return False
        starts = {str(value).lstrip()[:1] for value in table.values(name)}
        if free[name] == "bytes":
            self.found["payload_format"] = Guess("bytes")
            if _holds_json(table, name):
                self.found["content_type"] = Guess("application/json", "by the sampled values")
        elif starts and starts.isdisjoint('{["') and free[name] == "text":
            self.found["content_type"] = Guess("text/plain", "no sampled value is JSON", True)
        self._envelope(name)
        return True

    def _envelope(self, column: str) -> None:
        """Publish only the body of an envelope whose headers can be kept."""
        top = {p: kind for p, kind in self._paths.items() if reference(p)[0] == column}
        top = {path: kind for path, kind in top.items() if len(reference(path).members) == 1}
        bodies = list(_ranked(_PAYLOAD[:3], ["json"], top))
        has_own_headers = _ranked(_METADATA, _DOCUMENTS, self._free)
        if bodies and _ranked(_METADATA[:1], ["json"], top) and not has_own_headers:
            self.found["payload"] = Guess(bodies[0], f"the body of an envelope; or {column}", True)
        elif bodies:
            reason = self.found["payload"].reason
            self.found["payload"] = Guess(column, f"{reason}; or only {bodies[0]}", True)

    def _identity(self) -> None:
        table = self._table
        rising = [n for n in self._free if table.columns[n].rises and self._free[n] == "integer"]
        unique = [name for key in table.unique if len(key) == 1 for name in key]
        # An entity's version may be declared serial, although the application assigns it.
        rising = [name for name in rising if name in unique or plain_name(name) != "version"]
        shared = {name for key in table.unique if numbered_by(key) for name in key}
        scalars = {n: k for n, k in self._free.items() if k in _SCALARS and n not in rising}
        named = [n for n in _ranked(_EVENT_ID, _SCALARS, scalars) if n in unique or n not in shared]
        required = [n for n in unique if n in scalars and not table.columns[n].nullable]
        # A hash of the content is unique only among the present rows: a later event may repeat it.
        required = [n for n in required if not re.search(_CONTENT_HASH, plain_name(n))]
        others = [n for n in required if not rising or scalars[n] == "uuid"]
        if names := [name for name in named if name in required] or others:
            self.found["event_id"] = Guess(names[0], "it is unique")
        elif not rising and (names := named or [*_ranked(_EVENT_ID, _SCALARS, self._paths)]):
            self.found["event_id"] = Guess(names[0], "by its name; it must be unique", True)
        if named:
            self.found["headers"] = Guess(named[0])
        self._free = {name: kind for name, kind in self._free.items() if name not in named}
        if rising:
            self.found["id"] = Guess(rising[0], "the database assigns it")
            del self._free[rising[0]]

    def _type(self) -> None:
        if not self._take("event_type", self._candidates(_TYPE, _STRINGS)):
            others = _ranked((*_TOPIC, ".*type"), _STRINGS, self._free)
            self.found["event_type"] = Guess(
                False, f"no column has it{_alternatives(others, 'use ')}", True
            )

    def _key(self) -> None:
        table = self._table
        keys = [key for key in table.unique if key <= {*self._free}]
        numbered = {pair[0]: pair[1] for key in keys if (pair := numbered_by(key))}
        references = _ranked((f".*{_ID}",), _SCALARS, self._free | self._paths)
        references.pop(self.found["event_type"].value, None)
        entities = [n for n in references if not re.fullmatch(_NO_ENTITY, plain_name(n))]
        has_topic = any(map(names_topic, self._free))
        if has_topic and "stream" not in numbered:  # then it groups topics, not events
            self._free.pop("stream", None)
        ranks = self._candidates(_KEY, (*_SCALARS, "bytes"))
        if min(ranks.values(), default=_TRUSTED) >= _TRUSTED:
            columns = [n for n in entities if n in self._free and {n} not in table.unique]
            ranks = dict.fromkeys(numbered, 1) | ranks | dict.fromkeys(columns, len(_KEY))
        if not self.found["event_type"].value:  # NATS has subjects in place of topics
            ranks.pop("subject", None)
        # Beside the record's key, a partition key only picks the partition.
        order = sorted(
            ranks, key=lambda name: ({name} in table.unique, not _is_record_key(name, ranks))
        )
        ranks = {name: ranks[name] for name in order}
        identity = self.found.get("event_id") or self.found.get("id")
        is_chosen_by_relay = has_topic and min(ranks.values(), default=0) > 0
        warning = "the topics' present producer may use another key" if is_chosen_by_relay else ""
        name = self._take("persistence_id", ranks, warning)
        if name is None:
            others = _alternatives(dict.fromkeys([*entities, *references]))
            reason = f"no key found, so events have no order{others}"
            self.found["persistence_id"] = Guess(identity and identity.value, reason, True)
        elif name in table.columns and table.columns[name].kind == "bytes":
            reason = "a key that is not UTF-8 is published as hexadecimal digits"
            is_text = [key_text(value).encode() == value for value in table.values(name)]
            self.found["key_format"] = Guess("bytes", reason, not (is_text and all(is_text)))
            if identity and table.columns[name].nullable:
                self.found["optional_key"] = Guess(True, OPTIONAL_KEY)
        elif name in numbered and table.columns[numbered[name]][:2] == ("integer", False):
            self.found["sequence_nr"] = Guess(numbered[name], f"it is unique with {name}")
        elif identity and (name not in table.columns or table.columns[name].nullable):
            self.found["optional_key"] = Guess(True, OPTIONAL_KEY)

    def _tags(self) -> None:
        """A row without a tag has no topic, so a column must have a value in every row."""
        table, ranks = self._table, self._candidates(_TOPIC, _STRINGS)
        required = {n for n, facts in table.columns.items() if not facts.nullable}
        filled = [n for n in ranks if len(table.values(n)) == len(table.rows)]
        usable = {name: ranks[name] for name in filled if table.rows or name in required}
        warning = "a row without it has no topic" if {*list(usable)[:1]} - required else ""
        if not self._take("tags_column", usable, warning):
            reason = f"one topic for all events{_alternatives(ranks, 'tags_column: ')}"
            self.found["tags"] = Guess("events", reason, bool(ranks))

    def _time(self) -> None:
        table, formats = self._table, {}
        for name in self._candidates(_TIME, ("time", "integer", "text")):
            kind, values = self._free.get(name, "text"), table.values(name)
            is_readable = values and None not in map(time_ms, values)
            if len(values) == len(table.rows) and (is_readable or kind == "time"):
                unit = "s" if is_readable and len(str(values[0])) == len("1700000000") else "ms"
                formats[name] = unit if kind == "integer" else kind
        chosen = self._take("timestamp", dict.fromkeys(formats, 0))
        if chosen and formats[chosen] != "time":
            self.found["timestamp_format"] = Guess(formats[chosen], "by the sampled values")

    def _metadata(self) -> None:
        table, ranks = self._table, self._candidates(_METADATA, ("text", "json"))
        unseen = {n for n in ranks if self._free.get(n) == "json" and not table.values(n)}
        self._take("metadata", {n: ranks[n] for n in ranks if n in unseen or _holds_json(table, n)})


def _alternatives(names: Collection[str], key: str = "") -> str:
    return f"; or {key}{', '.join(list(names)[:5])}" if names else ""


def _is_record_key(name: str, ranks: Mapping[str, int]) -> bool:
    return ranks[name] == 0 and not reference(name).members and "partition" not in plain_name(name)


def numbered_by(key: frozenset[str]) -> tuple[str, str] | None:
    """Split a unique key into an entity's id and its sequence number, if it is such a pair."""
    numbers = {name for name in key if re.fullmatch(_SEQUENCE, plain_name(name))}
    ids = key - numbers
    if len(ids) > 1:
        ids = frozenset(name for name in ids if not names_tenant(name))
    return (min(ids), min(numbers)) if len(numbers) == len(ids) == 1 else None


def _known_layouts(table: TableFacts, beside: Collection[TableFacts]) -> list[str]:
    """Return the built-in layouts whose columns the table has, the closest first."""

    def fits(layout: Layout) -> bool:
        optional = {layout.id} if layout.sequence_nr else set()
        if not {*layout.names} - optional <= {*table.columns}:
            return False
        kinds = {name: facts.kind for name, facts in table.columns.items()}
        time = {"time": "time", "text": "text"}.get(layout.time_format, "integer")
        tags = layout.tag_table
        return (
            kinds[reference(layout.payload).column] in _DOCUMENTS
            and kinds.get(layout.timestamp or "", time) == time
            and (
                tags is None
                or any(t.name == tags.table and {*tags.keys} <= {*t.columns} for t in beside)
            )
        )

    found = [name for name, layout in THIRD_PARTY_LAYOUTS.items() if fits(layout)]
    return sorted(found, key=lambda name: -len(THIRD_PARTY_LAYOUTS[name].names))


def mappings(table: TableFacts, beside: Collection[TableFacts] = ()) -> Iterator[Guesses]:
    """Yield the ways to read a table, the best first. `beside` are the database's other tables."""
    custom = _Guesser(table).run()
    known = _known_layouts(table, beside)
    for name in known:
        layout = THIRD_PARTY_LAYOUTS[name]
        rivals = [other for other in known if THIRD_PARTY_LAYOUTS[other] != layout]
        reason = f"the table has its columns{_alternatives(rivals)}"
        found = {"layout": Guess(name, reason, bool(rivals))}
        is_binary = table.columns[reference(layout.payload).column].kind == "bytes"
        if is_binary != layout.binary:
            found["payload_format"] = Guess("bytes" if is_binary else "text")
        if layout.id and layout.id not in table.columns:
            found["id"] = Guess(False, f"the table has no column {layout.id}")
        key = layout.persistence_id[-1]
        if "key_format" in custom and custom["persistence_id"].value == key:
            found["key_format"] = custom["key_format"]
        yield found | dict(_missing_in(layout, table, custom)) | _own_order(layout, custom)
    if custom:
        numbered = {"layout": Guess("custom"), **custom}
        both = [numbered, {key: numbered[key] for key in numbered if key != "sequence_nr"}]
        # `columns.sent` needs a layout without sequence numbers.
        is_polled = is_outbox(table) and (mark_columns(table) or status_columns(table))
        yield from reversed(both) if is_polled else both


def _own_order(layout: Layout, custom: Guesses) -> Guesses:
    """Return the table's id and time where the layout has none to order the backfill by."""
    if layout.sequence_nr or layout.id:
        return {}
    keys = ("id",) if layout.timestamp else ("id", "timestamp", "timestamp_format")
    return {key: custom[key] for key in keys if key in custom}


def is_outbox(table: TableFacts) -> bool:
    """Return whether a table's name says that it is an outbox."""
    return bool(re.search("outbox|outgoing|outbound", re.sub("[^a-z.]", "", str(table).lower())))


def _missing_in(layout: Layout, table: TableFacts, custom: Guesses) -> Iterator[tuple[str, Guess]]:
    """Mark a layout's key or type that this table does not fill, or use a column that it adds."""
    for key, name in (
        ("persistence_id", layout.persistence_id[0]),
        ("event_type", layout.event_type),
    ):
        if name and name != layout.identity and (table.values(name) or not table.rows):
            continue
        guess = custom.get(key, Guess(None))
        is_new = guess.value not in (None, False, *layout.references)
        if is_new and not guess.unsure:
            yield key, guess
            if key == "persistence_id":
                yield from ((k, custom[k]) for k in ("optional_key", "key_format") if k in custom)
        elif name:
            reason = "the event id, so events have no order" if name == layout.identity else "empty"
            others = _alternatives([guess.value] if is_new else [])
            yield key, Guess(name, f"{reason}{others}", True)
        elif is_new and not layout.typed_payload:
            yield key, Guess(False, f"the layout has none; or {guess.value}", True)


def likelihood(table: TableFacts, beside: Collection[TableFacts] = ()) -> int:
    """Score how much a table looks like a journal or an outbox; 0 if it does not."""
    if payload := unreadable_payload(table):  # choose the table, so that the error can name it
        readable = table.columns[payload]._replace(kind="bytes")
        table = replace(table, columns={**table.columns, payload: readable})
    name, kinds = re.sub("[^a-z]", "", table.name.lower()), _kinds(table)
    if re.search(_NOT_A_SOURCE, name) and "outbox" not in name:
        return 0
    points = 10 * bool(_known_layouts(table, beside)) + 5 * is_outbox(table)
    payloads = _ranked(_PAYLOAD[:3], _DOCUMENTS, kinds)
    is_structured = any(
        kinds[payload] != "text" or not table.rows or _holds_json(table, payload)
        for payload in payloads
    )
    topic, event_type = (_ranked(role[:1], _STRINGS, kinds) for role in (_TOPIC, _TYPE))
    is_named = bool(re.search("event|journal|message|publi[sc]", name))
    signs = (
        is_named,
        topic or event_type,
        _ranked(_TYPE[:_TRUSTED], _STRINGS, kinds) or topic,
        _ranked(_KEY[:_TRUSTED], _SCALARS, kinds),
        (mark_columns(table) or status_columns(table)) and _ranked(_PAYLOAD[:1], _DOCUMENTS, kinds),
        any(map(numbered_by, table.unique)),
    )
    count = sum(map(bool, signs))
    if not points and not (is_structured and any(signs[:2]) and count > _TRUSTED):
        return 0
    is_copy = bool(re.search(_NOT_A_SOURCE, name))
    return (1 if is_copy else points + count) if _Guesser(table).run() else 0


def mark_columns(table: TableFacts) -> list[str]:
    """Return the flags and times whose names say that a relay has sent the row."""
    return list(_ranked((MARK,), (*_STRINGS, "integer", "time", "boolean"), _kinds(table)))


def status_columns(table: TableFacts) -> list[str]:
    """Return the columns that seem to hold a row's state in another relay."""
    return list(_ranked((STATUS,), (*_STRINGS, "integer", "boolean"), _kinds(table)))


def bookkeeping_columns(table: TableFacts) -> list[str]:
    """Return the columns that a poller updates after the insert, judged by their names."""
    marks = {*mark_columns(table), *status_columns(table)}
    return [
        name
        for name in _kinds(table)
        if name in marks or re.fullmatch(_BOOKKEEPING, plain_name(name))
    ]


def topic_columns(table: TableFacts) -> list[str]:
    """Return the columns that name a topic or a kind of entity in every sampled row."""
    named = _ranked(_TOPIC[:_TRUSTED], _STRINGS, _kinds(table))
    return [name for name in named if len(table.values(name)) == len(table.rows)]


def unreadable_payload(table: TableFacts) -> str | None:
    """Return the column with the likeliest name for a payload, if its type cannot be read."""
    kinds = _kinds(table)
    readable = _ranked(_PAYLOAD[:3], _DOCUMENTS, kinds)
    readable = {name: rank for name, rank in readable.items() if "type" not in plain_name(name)}
    best_rank = min(readable.values(), default=len(_PAYLOAD))
    unreadable = _ranked(_PAYLOAD[:3], ["other"], kinds)
    for name, rank in unreadable.items():
        # A name such as `value` or `body_size` is no proof: the column may hold a number.
        is_payload = rank < _TRUSTED or table.columns[name].type_name in _UNREADABLE_DOCUMENTS
        if is_payload and rank < best_rank:
            return name
    return None


def names_partition(name: str) -> bool:
    """Return whether a column picks a record's partition, judged by its name."""
    return bool(re.fullmatch(_PARTITION, plain_name(name)))


def names_tenant(name: str) -> bool:
    """Return whether a column holds a tenant, judged by its name."""
    return bool(re.fullmatch(_TENANT, plain_name(name)))


def names_topic(name: str) -> bool:
    """Return whether a column or path holds the name of a topic, judged by its own name."""
    return bool(re.fullmatch(_TOPIC[0], plain_name(name)))


def time_ms(value: object) -> int | None:
    """Convert a time as `timestamp_format: text` does; None if it is none."""
    text = str(value)
    if text.isdecimal():
        return {10: int(text[:10]) * 1000, 13: int(text[:13])}.get(len(text))
    try:
        time = datetime.fromisoformat(text)
    except ValueError:
        return None
    return int((time if time.tzinfo else time.replace(tzinfo=UTC)).timestamp() * 1000)
