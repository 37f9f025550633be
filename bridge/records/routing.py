"""Decide whether a change of the configuration would change events' topics, keys or format."""

from collections.abc import Iterator

from bridge.core.model.cursor import Cursor, Routing
from bridge.errors import OperatorError, shortened
from bridge.records.topic_names import TopicNames

__all__ = ["changes_format", "require_same_routing", "routing_changes"]

_SHOWN = 3


def routing_changes(cursor: Cursor, configured: Routing) -> list[str]:
    """Describe each change that would split the events published so far from later ones.

    A tag that gets its first topic, or is no longer relayed, moves nothing. Neither does anything
    for a cursor that was written before cursors held the routing. A return to a topic that an
    accepted change has left always counts, or a relay of the old configuration would undo it.
    """
    stored = cursor.routing
    used = _tag_topics(cursor)
    if stored is None or stored == configured or not used:
        return []
    old, new = _names(cursor, stored), _names(cursor, configured)
    left = {topic for topic in used if not old.routes_to(topic)}
    tags = {tag for tag, _ in (*stored.mapping, *configured.mapping)}
    tags |= {tag for topic in used if (tag := old.tag_of(topic)) is not None}
    tags |= {tag for topic in left if (tag := new.tag_of(topic)) is not None}
    found = [
        f"tag {shortened(repr(tag))} from topic {before or '(none)'} to {after or '(none)'}"
        for tag in sorted(tags)
        if (before := old.of_tag(tag)) != (after := new.of_tag(tag))
        and (before in used or after in left)
    ]
    if stored.template != configured.template:
        hashed = {*_hashed(used, old, stored), *_hashed(left, new, configured)}
        found += [f"the tag of topic {name} to {configured.template}" for name in sorted(hashed)]
    before, after = stored.everything, configured.everything
    if before and after and before != after and (before in used or after in left):
        found.append(f"topics.all from {before} to {after}")
    if stored.columns != configured.columns:
        found.append(f"columns from ({stored.columns}) to ({configured.columns})")
    return found


def changes_format(cursor: Cursor, configured: Routing) -> bool:
    """Return whether later records would have another format than those published so far."""
    return cursor.format != configured.format and bool(_tag_topics(cursor))


def require_same_routing(cursor: Cursor, configured: Routing) -> None:
    """Raise `OperatorError` if the configured routing would move events or change their format."""
    if changes_format(cursor, configured):
        raise OperatorError(
            f"journal {cursor.journal}: the configuration would change the format of records from "
            f"({cursor.format}) to ({configured.format})",
            "undo the change, or prepare the consumers for both formats and run "
            "`bridge cursors accept-format`",
            code="format-changed",
        )
    found = routing_changes(cursor, configured)
    if not found:
        return
    more = f"; and {len(found) - _SHOWN} more" if len(found) > _SHOWN else ""
    raise OperatorError(
        f"journal {cursor.journal}: the configuration would move events: "
        f"{'; '.join(found[:_SHOWN])}{more}",
        f"undo the change (journals.{cursor.journal}.topics keeps one journal's topic names), or "
        "run `bridge cursors accept-routing`. A key's earlier events stay where they are, so stop "
        "the relays and let the consumers read to the end first",
        code="routing-changed",
    )


def _tag_topics(cursor: Cursor) -> set[str]:
    return {topic.name for topic in cursor.topics if not topic.name.startswith(f"{cursor.app}--")}


def _hashed(topics: set[str], names: TopicNames, routing: Routing) -> Iterator[str]:
    """Yield the routing's topics whose tag cannot be recovered, because they end in a hash."""
    for topic in topics - {routing.everything}:
        if names.may_be_tag_topic(topic) and names.tag_of(topic) is None:
            yield topic


def _names(cursor: Cursor, routing: Routing) -> TopicNames:
    return TopicNames(
        app=cursor.app,
        journal=cursor.journal,
        template=routing.template,
        mapping=dict(routing.mapping),
        everything=routing.everything,
    )
