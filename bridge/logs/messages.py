"""The plain ``message`` of each log ``event``. Events are stable names; messages may change."""

from collections.abc import Mapping
from typing import Final

__all__ = ["MESSAGES"]

MESSAGES: Final[Mapping[str, str]] = {
    # Processes
    "started": "The process has started.",
    "stopped": "The process has stopped.",
    "fatal": "The process exits because of an error.",
    "holding": "The relay has stopped because of an error; the process stays up and retries.",
    "state_changed": "The state that /readyz reports has changed.",
    "check_failed": "A background check of the service port has failed.",
    "unavailable": "A server is unavailable; retrying.",
    # Relays and their group
    "leads": "This relay leads these shards.",
    "stands_by": "This relay is a standby.",
    "warm": "The standby is connected and has read the shard's cursor.",
    "not_warm": "The standby cannot prepare to take over the shard.",
    "gave_up": "The shard was revoked and goes to another relay.",
    "gave_way": "Another relay has taken over the shard.",
    "not_released_in_time": "Revoked shards have not ended in time; their next leader fences them.",
    "group_trouble": "The relays' consumer group reports an error.",
    "assignment_outdated": "The group has changed again before its assignment was applied.",
    "throttled": "A broker throttles this client.",
    "kafka_insecure": "The connection to Kafka is not fully protected.",
    "topic_setting_dropped": "The cluster refuses a topic setting; its own default applies.",
    # Shards
    "attached": "Connected to the journal; reading continues after this position.",
    "failed": "A step of the shard has failed.",
    "recovered": "The shard works again.",
    "shard_failed": "The shard has stopped because of an error.",
    "failed_at_the_end": "The shard has failed while the relay was stopping.",
    "fenced_repeatedly": "The producer is fenced repeatedly; two relays may claim the shard.",
    "restored": "Committed records that lacked their transaction marker were written again.",
    "rows_out_of_the_ordinary": "Duplicate rows were dropped, or late rows were published.",
    "parked": "Events were parked or released.",
    "journal_stalled": "Reading the journal is blocked; `why` names the cause.",
    "journal_read_again": "Reading the journal has resumed.",
    "outbox_not_purged": "Published rows stay in the outbox for now; no event waits for that.",
    # SQL journals
    "transactions_hidden": "Open transactions cannot be listed, so missing ids do not expire.",
    "install_warning": "`bridge init` continues despite a risk; `what` and `hint` name it.",
    "purged_rows_left_out": "Rows of the table are not published: their copies were purged.",
    "event_deleted_while_read": "An event was deleted before its payload was read.",
    # Stores without a commit order
    "ordering_chosen": "The journal is read by this ordering.",
    "ordering_changed": "The journal is now read by this ordering.",
    "change_stream_lost": "The change stream cannot be resumed.",
    "events_given_up": "Missing sequence numbers have expired; later events are published.",
    "events_found_late": "Events were found by a fallback scan and not by the usual one.",
    "clock_ahead": "A writer's clock is ahead of the store's.",
    "entity_waits_for_good": "An entity's events cannot be published until it is repaired.",
    "entity_cannot_be_read": "An entity's events cannot be read.",
    "number_used_twice": "Two events of an entity have the same sequence number.",
    "heads_are_read_anew": "The cache of published heads is rebuilt from its topic.",
    "cache_of_heads_is_damaged": "The cache of published heads is damaged.",
    "index_is_read_in_part": "Only a part of the index is read; the sweep finds the other events.",
    "index_expiry_not_set": "No lifecycle rule expires the index objects.",
    "object_is_not_of_the_journal": "An object under the journal's prefix is not an append.",
    "append_not_indexed": "An append is stored without its index entry; the sweep finds it.",
    "stream_skipped": "A part of the DynamoDB stream was skipped; the sweep finds its events.",
    "stream_trimmed": "The DynamoDB stream was trimmed; the sweep finds its events.",
    "stream_throttled": "DynamoDB throttles reads of the stream.",
    "sweep_throttled": "DynamoDB throttles the sweep.",
    # Projections
    "claimed": "This worker owns the partition and continues at this offset.",
    "claim_lost": "Another worker has taken over the partition.",
    "revoked_during_batch": "Partitions were revoked while a batch was being applied.",
    "topics_missing": "These topics do not exist yet.",
    "event_failed": "An event could not be applied.",
    "repetitions_dropped": "Records that had been applied before were dropped.",
    # Commands
    "reading_topics": "Reading the topics.",
    "reading_journal": "Reading the journal.",
    "reanchored": "The shard's cursor was re-anchored.",
    "aligning": "Publishing until the shard reaches the others.",
    "resharded": "The shard's cursor was rewritten for the new number of shards.",
    "not compared, trying again": "A server is unavailable; this round of verify is repeated.",
    "left_behind": "The demo could not remove something that it created.",
}
