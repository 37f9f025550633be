-- The `bridge_state` table, and catalog queries.

-- name: make
CREATE TABLE IF NOT EXISTS {keyspace}.bridge_state (
  app text, journal text, key text, value text, PRIMARY KEY ((app, journal), key)
)

-- name: drop
DROP TABLE IF EXISTS {keyspace}.bridge_state

-- name: read
SELECT key, value FROM {keyspace}.bridge_state WHERE app = ? AND journal = ?

-- name: read_keys
SELECT key, value FROM {keyspace}.bridge_state WHERE app = ? AND journal = ? AND key IN ?

-- name: write
INSERT INTO {keyspace}.bridge_state (app, journal, key, value) VALUES (?, ?, ?, ?)

-- name: forget
DELETE FROM {keyspace}.bridge_state WHERE app = ? AND journal = ?

-- name: others
SELECT app, journal FROM {keyspace}.bridge_state LIMIT 1

-- name: now
SELECT toUnixTimestamp(now()) FROM system.local

-- name: table
SELECT id FROM system_schema.tables WHERE keyspace_name = ? AND table_name = ?

-- name: columns
SELECT column_name FROM system_schema.columns WHERE keyspace_name = ? AND table_name = ?
