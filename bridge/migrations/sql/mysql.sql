-- Migrations of a trigger's tables. They run while the journal is locked.

-- name: add_keys_of_copies
-- Copies of format 1 have the event's id among their headers.
INSERT IGNORE INTO bridge_keys (number, event_key)
SELECT ordering, {event_key} FROM bridge_outbox
WHERE ordering > 0 AND LEFT(metadata, 1) = '{{' ORDER BY ordering DESC LIMIT {limit}
