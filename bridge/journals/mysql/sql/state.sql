-- Reads and writes `bridge_state`. Rows about the database itself have an empty app.

-- name: read
SELECT `key`, value FROM bridge_state WHERE app = %(app)s AND journal = %(journal)s

-- name: lock
SELECT value FROM bridge_state
WHERE app = '' AND journal = %(journal)s AND `key` = 'system' FOR UPDATE

-- name: write
INSERT INTO bridge_state (app, journal, `key`, value)
VALUES (%(app)s, %(journal)s, %(key)s, %(value)s)
ON DUPLICATE KEY UPDATE value = %(value)s

-- name: write_once
INSERT INTO bridge_state (app, journal, `key`, value)
VALUES (%(app)s, %(journal)s, %(key)s, %(value)s)
ON DUPLICATE KEY UPDATE value = bridge_state.value

-- name: forget
DELETE FROM bridge_state WHERE app = %(app)s AND journal = %(journal)s AND `key` = %(key)s

-- name: forget_witnesses
DELETE FROM bridge_state WHERE app = %(app)s AND journal = %(journal)s AND `key` LIKE 'witness%%'

-- name: is_empty
SELECT NOT EXISTS (SELECT 1 FROM bridge_state)
