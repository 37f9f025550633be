"""`bridge acknowledge`: close the reports of lost events that an operator has dealt with."""

from dataclasses import replace

from bridge.admin.context import JournalContext
from bridge.admin.fenced_commit import commit_fenced
from bridge.core.model.cursor import Cursor
from bridge.core.model.losses import Losses
from bridge.core.relay.resharding import unfinished
from bridge.errors import OperatorError
from bridge.kafka.admin.topics import parked_topic_name
from bridge.records.lost_events import acknowledgement_notes
from bridge.records.outbound import SEND_TIME, OutboundRecord
from bridge.records.parked_codec import note_key
from bridge.relay.factory import process_name

__all__ = ["acknowledge_losses"]


def acknowledge_losses(context: JournalContext, losses: Losses) -> None:
    """Commit the acknowledgement with the cursor of shard 0; the caller pauses the relays.

    Only a shard's transactional producer may write notes: relays take any other note for a sign
    that they have read outdated state.

    Raises:
        FencedError: relays are running.
        OperatorError: the journal has no cursor, or another command is changing its cursors.
    """

    def claimed(cursor: Cursor | None) -> Cursor:
        if cursor is None:
            raise OperatorError(
                f"journal {context.name} has no cursor to store an acknowledgement with",
                "start a relay, and run this again",
                code="command-refused",
            )
        if cursor.resharding is not None:
            raise unfinished(context.name, cursor.resharding)
        return replace(cursor, owner=process_name())

    claimed(next((stored.cursor for stored in context.cursors()), None))  # refuse before fencing
    context.require_no_running_relays()
    topic = parked_topic_name(context.config.app, context.name)
    notes = acknowledgement_notes(losses).items()
    records = [OutboundRecord(topic, 0, note_key(name), at, SEND_TIME, []) for name, at in notes]
    commit_fenced(context, 0, claimed, records)
