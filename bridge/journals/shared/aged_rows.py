"""Classify a row without a sequence number by its age, for `start: now`."""

from bridge.journals.ports.verify import RowState, SourceEvent, identified_event, source_event
from bridge.journals.shared.verify_digests import RowContent

__all__ = ["aged_event"]


def aged_event(
    persistence_id: str,
    event_id: str,
    tags: tuple[str, ...] | None,
    content: RowContent | None,
    *,
    is_new: bool | None,
) -> SourceEvent:
    """Do as `identified_event`; `is_new` is None if the row has neither an id nor a time."""
    if is_new is not None:
        return identified_event(persistence_id, event_id, tags, content, is_new=is_new)
    event = source_event((persistence_id, 0), tags, RowState.UNIDENTIFIED, content)
    event.event_id = event_id
    return event
