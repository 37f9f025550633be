-- Layouts `akka-cassandra` and `pekko-cassandra`. No table holds an entity's last sequence number.
-- `tag_views` is written after the events, in batches.

-- name: entities
SELECT DISTINCT persistence_id, partition_nr, token(persistence_id, partition_nr)
FROM {keyspace}.{table} WHERE token(persistence_id, partition_nr) > ? LIMIT ?

-- name: last
SELECT sequence_nr FROM {keyspace}.{table} WHERE persistence_id = ? AND partition_nr = ?
ORDER BY sequence_nr DESC LIMIT 1

-- name: deleted
SELECT persistence_id, deleted_to FROM {keyspace}.{metadata} WHERE persistence_id IN ?

-- name: deleted_entities
SELECT persistence_id, deleted_to, token(persistence_id) FROM {keyspace}.{metadata}
WHERE token(persistence_id) > ? AND token(persistence_id) <= ? LIMIT ?

-- name: metadata
SELECT persistence_id, deleted_to FROM {keyspace}.{metadata}

-- name: events
SELECT persistence_id, sequence_nr, event, tags, toUnixTimestamp(timestamp), ser_manifest, ser_id,
event_manifest FROM {keyspace}.{table}
WHERE persistence_id = :persistence_id AND partition_nr = :partition_nr
AND sequence_nr >= :first AND sequence_nr <= :last

-- name: events_of_entities
SELECT persistence_id, sequence_nr, event, tags, toUnixTimestamp(timestamp), ser_manifest, ser_id,
event_manifest FROM {keyspace}.{table}
WHERE persistence_id IN :entities AND partition_nr = :partition_nr
AND sequence_nr >= :first AND sequence_nr <= :last LIMIT :most

-- name: tags
SELECT DISTINCT tag_name, timebucket FROM {keyspace}.{index} LIMIT 500

-- name: index
SELECT toUnixTimestamp(timestamp), persistence_id, sequence_nr FROM {keyspace}.{index}
WHERE tag_name = :lane AND timebucket = :bucket_ms
AND timestamp >= minTimeuuid((timestamp) :from_ms) AND timestamp <= maxTimeuuid((timestamp) :until_ms)
