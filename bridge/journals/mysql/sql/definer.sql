-- Statements that prove that the triggers' definer exists and has the privileges that they need.
-- EXPLAIN checks a statement's privileges without running it.

-- name: of_probe
SELECT definer, routine_comment FROM information_schema.routines
WHERE routine_schema = DATABASE() AND routine_type = 'PROCEDURE' AND routine_name = 'bridge_probe'

-- name: create_probe
CREATE PROCEDURE bridge_probe() COMMENT {label} READS SQL DATA SQL SECURITY DEFINER
BEGIN
  {body};
END

-- name: drop_probe
DROP PROCEDURE IF EXISTS bridge_probe

-- name: call_probe
CALL bridge_probe()

-- name: grant_probe
GRANT EXECUTE ON PROCEDURE bridge_probe TO {account}

-- name: may_select
EXPLAIN SELECT 1 FROM {table}

-- name: may_insert
EXPLAIN INSERT INTO {table} () VALUES ()

-- name: may_update
EXPLAIN UPDATE bridge_outbox SET sequence_nr = sequence_nr WHERE FALSE

-- name: may_trigger
SHOW CREATE TRIGGER {trigger}

-- name: exists
SHOW GRANTS FOR {definer}
