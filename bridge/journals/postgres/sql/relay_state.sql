-- A relay's rows in `bridge_state`. {state} and {purged} are quoted names.

-- name: system
SELECT system_identifier::text FROM pg_control_system()

-- name: witnesses
SELECT key, value FROM {state}
WHERE app = %(app)s AND journal = %(journal)s AND starts_with(key, 'witness')
ORDER BY key

-- name: lock_witnesses
SELECT key, value FROM {state}
WHERE app = %(app)s AND journal = %(journal)s AND starts_with(key, 'witness')
ORDER BY key FOR UPDATE

-- name: read
SELECT key, value FROM {state} WHERE app = %(app)s AND journal = %(journal)s

-- name: get
SELECT value FROM {state} WHERE app = %(app)s AND journal = %(journal)s AND key = %(key)s

-- name: insert
INSERT INTO {state} (app, journal, key, value) VALUES (%(app)s, %(journal)s, %(key)s, %(value)s)

-- name: write
INSERT INTO {state} (app, journal, key, value) VALUES (%(app)s, %(journal)s, %(key)s, %(value)s)
ON CONFLICT (app, journal, key) DO UPDATE SET value = excluded.value

-- name: compare_and_set
UPDATE {state} SET value = %(value)s
WHERE app = %(app)s AND journal = %(journal)s AND key = %(key)s AND value = %(before)s

-- name: all_values
SELECT value FROM {state} WHERE key = %(key)s

-- name: lock_outbox
-- Keeps a new reader from registering during a purge that has not seen its checkpoint.
SELECT pg_advisory_xact_lock(hashtextextended('bridge outbox ' || {schema_text}, 0))

-- name: was_purged
SELECT EXISTS (SELECT FROM {purged})
