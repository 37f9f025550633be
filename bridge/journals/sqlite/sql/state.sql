-- Reads and writes `bridge_state`. The row with the database's own id has an empty app.

-- name: read
SELECT key, value FROM bridge_state WHERE app = :app AND journal = :journal

-- name: write
INSERT INTO bridge_state (app, journal, key, value) VALUES (:app, :journal, :key, :value)
ON CONFLICT (app, journal, key) DO UPDATE SET value = excluded.value

-- name: write_once
INSERT INTO bridge_state (app, journal, key, value) VALUES (:app, :journal, :key, :value)
ON CONFLICT (app, journal, key) DO NOTHING

-- name: get
SELECT value FROM bridge_state WHERE app = :app AND journal = :journal AND key = :key

-- name: all_values
SELECT value FROM bridge_state WHERE key = :key

-- name: compare_and_set
UPDATE bridge_state SET value = :value
WHERE app = :app AND journal = :journal AND key = :key AND value = :before

-- name: was_purged
SELECT EXISTS (SELECT 1 FROM bridge_purged)

-- name: forget
DELETE FROM bridge_state WHERE app = :app AND journal = :journal

-- name: installs
SELECT journal, value FROM bridge_state WHERE app = '' AND key = 'install'
