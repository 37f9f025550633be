-- Layout `bridge`. An append is one conditional batch in the entity's partition, so it is atomic
-- and leaves no gaps. The time index is written afterwards and may lack events: it only lowers
-- latency. It spreads each hour over a few partitions, and its rows expire after a week.

-- name: make_events
CREATE TABLE IF NOT EXISTS {keyspace}.{table} (
  persistence_id text,
  sequence_nr bigint,
  last_sequence_nr bigint STATIC,
  append_id uuid,
  event_type text,
  content_type text,
  payload blob,
  tags frozen<list<text>>,
  metadata frozen<map<text, text>>,
  timestamp_ms bigint,
  PRIMARY KEY (persistence_id, sequence_nr)
)

-- name: make_index
CREATE TABLE IF NOT EXISTS {keyspace}.{table}_by_time (
  hour bigint,
  slot int,
  appended_ms bigint,
  persistence_id text,
  sequence_nr bigint,
  PRIMARY KEY ((hour, slot), appended_ms, persistence_id, sequence_nr)
) WITH default_time_to_live = 604800 AND compaction = {{
  'class': 'TimeWindowCompactionStrategy',
  'compaction_window_unit': 'DAYS', 'compaction_window_size': 1
}}

-- name: drop_events
DROP TABLE IF EXISTS {keyspace}.{table}

-- name: drop_index
DROP TABLE IF EXISTS {keyspace}.{table}_by_time

-- name: entities
SELECT DISTINCT persistence_id, last_sequence_nr, token(persistence_id) FROM {keyspace}.{table}
WHERE token(persistence_id) > ? LIMIT ?

-- name: events
SELECT persistence_id, sequence_nr, payload, tags, timestamp_ms, event_type, content_type, metadata
FROM {keyspace}.{table}
WHERE persistence_id = :persistence_id AND sequence_nr >= :first AND sequence_nr <= :last

-- name: events_of_entities
SELECT persistence_id, sequence_nr, payload, tags, timestamp_ms, event_type, content_type, metadata
FROM {keyspace}.{table}
WHERE persistence_id IN :entities AND sequence_nr >= :first AND sequence_nr <= :last LIMIT :most

-- name: index
SELECT appended_ms, persistence_id, sequence_nr FROM {keyspace}.{table}_by_time
WHERE hour = :hour AND slot = :lane AND appended_ms >= :from_ms AND appended_ms <= :until_ms
