-- The triggers. They run in the application's INSERT and must never fail it. They are created without a
-- strict sql_mode, and their warnings do not reach the application.

-- name: create
-- The label holds a digest of the body, which the catalog does not return verbatim. The outer block and
-- `note_repeat` are not in the digest.
-- Without `bridge_state`, this is a copy of the trigger or bridge's tables were all dropped, which relays
-- notice. With it, a missing table may return, and an ignored row would be lost unnoticed.
CREATE TRIGGER {trigger} AFTER INSERT ON {table} FOR EACH ROW {label}: BEGIN
DECLARE EXIT HANDLER FOR 1146
  IF EXISTS (SELECT 1 FROM information_schema.tables
             WHERE table_schema = DATABASE() AND table_name = 'bridge_state') THEN RESIGNAL; END IF;
{body};
END

-- name: body
-- The handler runs after a column was renamed, dropped or changed to an incompatible type. It saves
-- what it can under a negative `ordering`, which relays skip and `bridge init` reports.
BEGIN
  DECLARE EXIT HANDLER FOR {errors} BEGIN
    DECLARE EXIT HANDLER FOR {errors} BEGIN
      DECLARE EXIT HANDLER FOR {errors} {keep_nothing};
      {keep_payload};
    END;
    {keep_both};
  END;
  {copy};
END

-- name: with_variables
BEGIN
  DECLARE {variables} LONGTEXT CHARACTER SET utf8mb4;
  {body};
END

-- name: follow_paths
-- Follows each path into JSON once. MySQL's JSON_VALID fails at more than 100 levels of nesting,
-- and a regular expression at its limits of memory and time.
BEGIN
    DECLARE CONTINUE HANDLER FOR 3157, 3698, 3699 BEGIN END;
    {assignments};
  END;
  {copy}

-- name: keep
INSERT INTO bridge_outbox (ordering, persistence_id, sequence_nr, event_type, payload)
VALUES (-(UUID_SHORT() & 9223372036854775807), {uncopied}, UUID_SHORT() & 9223372036854775807,
        {id}, {payload})

-- name: copy_numbered
-- A row deleted and inserted again stays one event. Another event with the same key gets a stand-in id.
-- Such a copy has no time: it is parked, not published.
IF {is_event} THEN
    IF {has_usable_key} THEN BEGIN
      DECLARE EXIT HANDLER FOR 1062
        IF NOT EXISTS (SELECT 1 FROM bridge_outbox
                       WHERE persistence_id = {id_text} COLLATE {collation} AND sequence_nr = {number}
                         AND {is_equal} LOCK IN SHARE MODE) THEN
          INSERT INTO bridge_outbox ({columns})
          VALUES (REPLACE({content_id}, ':', ':duplicate '), {number}, NULL, {content})
          ON DUPLICATE KEY UPDATE sequence_nr = bridge_outbox.sequence_nr;
        END IF;
      INSERT INTO bridge_outbox ({columns}) VALUES ({id_text}, {number}, {time}, {content});
    END; ELSE
      INSERT INTO bridge_outbox ({columns})
      VALUES ({stand_in_id}, COALESCE({number}, 0), NULL, {content})
      ON DUPLICATE KEY UPDATE sequence_nr = bridge_outbox.sequence_nr;
    END IF;
  END IF

-- name: is_equal
CONVERT({column} USING binary) <=> CONVERT({value} USING binary)

-- name: copy_identified
-- `bridge_keys` gives each event its number once, and remembers it until its row is gone. A row with a
-- known key, but another topic, type or headers, is another event. The failed insert has locked the row
-- that is read then.
IF {is_event} THEN BEGIN
    DECLARE bridge_key BINARY(16) DEFAULT {event_key};
    DECLARE bridge_variant BINARY(4) DEFAULT {variant};
    DECLARE EXIT HANDLER FOR 1062 {on_repeat};
    BEGIN
      DECLARE EXIT HANDLER FOR 1062
        IF EXISTS (SELECT 1 FROM bridge_keys
                   WHERE event_key = bridge_key AND variant <> bridge_variant LOCK IN SHARE MODE) THEN
          SET bridge_key = {variant_key};
          INSERT INTO bridge_keys (event_key) VALUES (bridge_key);
        ELSE
          RESIGNAL;
        END IF;
      INSERT INTO bridge_keys (event_key, variant) VALUES (bridge_key, bridge_variant);
    END;
    BEGIN
      DECLARE EXIT HANDLER FOR 1062 {keep_both};
      INSERT INTO bridge_outbox (ordering, {columns})
      VALUES (LAST_INSERT_ID(), {persistence_id}, LAST_INSERT_ID(),
              IF({has_usable_key}, {time}, NULL), {content});
    END;
  END; END IF

-- name: note_repeat
-- The row may be a new event whose id was used before. The clean-up keeps it for its repeat key,
-- and relays report the outbox row, which holds the key and the persistence id.
BEGIN
      DECLARE bridge_repeated BINARY(16) DEFAULT bridge_key;
      DECLARE EXIT HANDLER FOR 1062 {keep_both};
      BEGIN
        DECLARE EXIT HANDLER FOR 1062 INSERT INTO bridge_keys (event_key) VALUES (NULL);
        INSERT INTO bridge_keys (event_key) VALUES ({repeat_key});
      END;
      INSERT INTO bridge_outbox (ordering, persistence_id, sequence_nr, payload, event_type, metadata)
      VALUES (LAST_INSERT_ID(), {repeated}, LAST_INSERT_ID(), bridge_repeated, {persistence_id},
              {reason});
    END

-- name: repeat_key
-- Records that a key was repeated. It sorts just before the key, into the gap that the failed insert
-- has locked, so it waits for no writer of another event.
CONCAT(LEFT({key}, 12), x'00000000')

-- name: variant
UNHEX(LEFT(SHA2(CONCAT_WS('/', {digests}), 256), 8))

-- name: variant_part
COALESCE(SHA2({value}, 256), '')

-- name: variant_key
-- It shares the first 12 bytes with the key, and so its `repeat_key`.
CONCAT(LEFT({key}, 12), {variant})

-- name: copy_unnumbered
IF {is_event} THEN
    INSERT INTO bridge_outbox ({columns})
    VALUES ({persistence_id}, NULL, IF({has_usable_key}, {time}, NULL), {content});
    UPDATE bridge_outbox SET sequence_nr = ordering WHERE ordering = LAST_INSERT_ID();
  END IF

-- name: copy_tag
-- Tags are written after their event, in the same transaction. The trigger only inserts: looking up
-- the event's copy would lock the gap into which other transactions insert.
IF {tag} IS NOT NULL THEN
    INSERT INTO bridge_tags (event, tag) VALUES ({event}, {tag});
  END IF

-- name: installed
SELECT trigger_name, event_object_table, UNIX_TIMESTAMP(created), action_statement, definer
FROM information_schema.triggers
WHERE trigger_schema = DATABASE() AND trigger_name IN %(triggers)s

-- name: version
-- May run after each page. With the table's name the server opens no other table.
SELECT trigger_name, UNIX_TIMESTAMP(created) FROM information_schema.triggers
WHERE event_object_schema = DATABASE() AND event_object_table = %(table)s

-- name: has_uncopied
SELECT EXISTS (SELECT 1 FROM bridge_outbox WHERE persistence_id = %(uncopied)s)

-- name: mark_uncopied
UPDATE bridge_outbox SET persistence_id = CONCAT(persistence_id, ', reported')
WHERE persistence_id = {uncopied}

-- name: forget_created
DELETE FROM bridge_state WHERE app = '' AND journal = {journal} AND `key` LIKE 'triggers %%'
