-- Layout `actor-ts`. A writer reserves sequence numbers in `metadata`, then writes the events. So
-- `metadata` may be ahead of the events, permanently if the writer crashed.

-- name: entities
SELECT persistence_id, max_sequence_nr, token(persistence_id) FROM {keyspace}.{metadata}
WHERE token(persistence_id) > ? LIMIT ?

-- name: metadata
SELECT persistence_id, max_sequence_nr, updated_at FROM {keyspace}.{metadata}

-- name: first
SELECT sequence_nr FROM {keyspace}.{table} WHERE persistence_id = ? AND partition_nr = ? LIMIT 1

-- name: events
SELECT persistence_id, sequence_nr, payload, tags, timestamp FROM {keyspace}.{table}
WHERE persistence_id = :persistence_id AND partition_nr = :partition_nr
AND sequence_nr >= :first AND sequence_nr <= :last

-- name: events_of_entities
SELECT persistence_id, sequence_nr, payload, tags, timestamp FROM {keyspace}.{table}
WHERE persistence_id IN :entities AND partition_nr = :partition_nr
AND sequence_nr >= :first AND sequence_nr <= :last LIMIT :most

-- name: tags
SELECT DISTINCT tag FROM {keyspace}.{index} LIMIT 500

-- name: index
SELECT timestamp, persistence_id, sequence_nr FROM {keyspace}.{index}
WHERE tag = :lane AND timestamp >= :from_ms AND timestamp <= :until_ms
