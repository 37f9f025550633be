-- The trigger functions. They run in the application's transaction and must never fail it.
-- A block with an EXCEPTION clause that writes nothing takes no transaction id.

-- name: function
CREATE OR REPLACE FUNCTION {function}() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp{settings} AS {body}

-- name: outbox
DECLARE
  copy_id text; copy_nr bigint; copy_payload {payload_type}; copy_tags text; copy_time bigint;
  copy_type text; copy_metadata text; copy_key bytea; copy_binary bytea; copy_place bigint;
BEGIN{at_commit}{on_delete}
  {guard};
  {copy};
  RETURN NULL;
END

-- name: note_delete
-- A row moves between partitions by a DELETE and an INSERT, whose triggers fire one after the other.
IF TG_OP = 'DELETE' THEN
    BEGIN
      PERFORM set_config('bridge.deleted', encode({old_stem}, 'hex') || ' ' || TG_RELID, true);
    EXCEPTION WHEN OTHERS THEN
      NULL;
    END;
    RETURN NULL;
  END IF

-- name: skip_moved
-- One statement looks at both tables, so a concurrent purge cannot hide the key.
DECLARE
    deleted text := current_setting('bridge.deleted', true);
  BEGIN
    IF deleted <> '' THEN
      PERFORM set_config('bridge.deleted', '', true);
      IF split_part(deleted, ' ', 1) = encode({stem}, 'hex')
         AND split_part(deleted, ' ', 2) <> TG_RELID::text THEN
        BEGIN
          IF EXISTS (SELECT FROM {read_table} WHERE event_key BETWEEN {stem_range})
             OR EXISTS (SELECT FROM {purged} WHERE purged_key BETWEEN {stem_range}) THEN
            RETURN NULL;
          END IF;
        EXCEPTION WHEN OTHERS THEN
          NULL;
        END;
      END IF;
    END IF;
  END

-- name: copy_row
-- The exception handler runs when a column was renamed, dropped or retyped. It keeps the whole row
-- and its location, so that `bridge init` can copy it properly.
-- A copy under a stand-in id has no time: it is parked, not published.
BEGIN
    IF NOT ({wanted}) THEN
      RETURN NULL;
    END IF;
    {assignments}
    IF {doubtful_key} THEN
      copy_id := {usable_id};
      copy_nr := coalesce(copy_nr, 0);
      IF starts_with(copy_id, {prefix}) THEN
        copy_time := NULL;
      END IF;
    END IF;
  EXCEPTION WHEN OTHERS THEN
    {take_place};
    INSERT INTO {read_table}
      (persistence_id, sequence_nr, payload, event_type, metadata, txid, ordering)
    VALUES (concat_ws(' ', {uncopied}, TG_RELID, NEW.ctid, NEW.xmin), copy_place, {whole_row}, SQLERRM,
            'raw:', pg_current_xact_id(), copy_place);
    RETURN NULL;
  END;{skip_moved}
  {take_place};{note_place}
  {insert};
  INSERT INTO {read_table} ({copy_columns})
  VALUES (concat_ws(' ', {duplicate}, copy_place, left(copy_id, 200)), {number}, copy_payload,
          copy_tags, NULL, copy_type, copy_metadata, NULL, copy_binary, pg_current_xact_id(),
          copy_place);

-- name: doubtful_key
{missing} OR octet_length({id}) > {max_bytes} OR getdatabaseencoding() <> 'UTF8'

-- name: take_place
-- lastval() returns the session's value of the sequence that it used last, and drivers take that for the
-- id of their INSERT. So a second sequence is used last, and is given the earlier value.
DECLARE
    applications_value bigint;
  BEGIN
    BEGIN
      applications_value := lastval();
    EXCEPTION WHEN OTHERS THEN
      NULL;
    END;
    copy_place := nextval({sequence_name}::regclass);
    IF applications_value IS NOT NULL THEN
      BEGIN
        PERFORM setval({lastval_name}::regclass, applications_value) FROM nextval({lastval_name}::regclass);
      EXCEPTION WHEN OTHERS THEN
        NULL;
      END;
    END IF;
  END

-- name: note_place
-- {own_place} has the transaction's last number, for as long as its numbers are consecutive.
PERFORM set_config({own_place}, CASE
    WHEN coalesce(current_setting({own_place}, true), '') IN ('', (copy_place - 1)::text)
    THEN copy_place::text ELSE 'overtaken' END, true)

-- name: at_commit
-- Runs for each copy when its transaction commits, and so holds all of its locks. If another
-- transaction has taken a number since this one's first, that one may have committed already, so the
-- copy gets a new number. A copy of the table, as in a cloned schema, is left alone, and so is
-- a transaction that has made itself read-only since.
IF TG_NAME = {commit_trigger} THEN
    IF TG_RELID = to_regclass({read_table_name}) AND to_regclass({sequence_name}) IS NOT NULL
       AND current_setting('transaction_read_only') = 'off' THEN
      IF current_setting({own_place}, true)
         IS DISTINCT FROM pg_sequence_last_value({sequence_name}::regclass)::text THEN
        {take_place};
        UPDATE {read_table} SET sequence_nr = copy_place, ordering = copy_place WHERE ctid = NEW.ctid;
      END IF;
    END IF;
    RETURN NULL;
  END IF

-- name: guard
-- Returns from a copy of the trigger. The journal is known by its name, which survives a dump, or
-- by its recorded oid, which survives a rename. Without the outbox, relays stop and writers go on.
-- A subscriber that replicates the outbox gets the publisher's copies, which ours would collide with.
IF TG_TABLE_SCHEMA <> {schema_text} OR TG_TABLE_NAME <> {table_text} THEN
    PERFORM FROM pg_partition_ancestors(TG_RELID)
    WHERE relid::text = format('%I.%I', {schema_text}, {table_text});
    IF NOT FOUND THEN
      BEGIN
        PERFORM FROM {recorded_tables} AS recorded
        WHERE oid = TG_RELID OR oid IN (SELECT relid FROM pg_partition_ancestors(TG_RELID));
        IF NOT FOUND THEN
          RETURN NULL;
        END IF;
      EXCEPTION WHEN undefined_table OR invalid_schema_name OR insufficient_privilege THEN
        RETURN NULL;
      END;
    END IF;
  END IF;
  IF to_regclass({read_table_name}) IS NULL OR to_regclass({sequence_name}) IS NULL THEN
    RETURN NULL;
  END IF;
  IF current_setting('session_replication_role') = 'replica' THEN
    IF EXISTS (SELECT FROM pg_subscription_rel WHERE srrelid = to_regclass({read_table_name})) THEN
      RETURN NULL;
    END IF;
  END IF;

-- name: copy_columns
persistence_id, sequence_nr, payload, tags, "timestamp", event_type, metadata, event_key,
binary_payload, txid, ordering

-- name: insert
-- Ends the row's copy unless another event has the same key. A row that is moved between partitions,
-- or deleted and inserted again, is not published again.
INSERT INTO {read_table} ({copy_columns})
  VALUES (copy_id, {number}, copy_payload, copy_tags, copy_time, copy_type, copy_metadata, copy_key,
          copy_binary, pg_current_xact_id(), copy_place)
  ON CONFLICT DO NOTHING;
  IF FOUND THEN
    RETURN NULL;
  END IF;
  PERFORM FROM {read_table} WHERE persistence_id = copy_id AND sequence_nr = {number}
    AND ({compared}) IS DISTINCT FROM ({compared_with});
  IF NOT FOUND THEN
    {on_repeat};
  END IF;

-- name: note_repeat
-- The row may be a new event whose id was used before. It gets a copy under a longer key that counts
-- as purged, which relays skip and report. If that fails, the row is parked as a duplicate.
IF copy_key IS NULL THEN
      RETURN NULL;
    END IF;
    BEGIN
      INSERT INTO {purged} (persistence_id, first_nr, last_nr, purged_key)
      VALUES (copy_id, copy_place, copy_place, copy_key || int8send(copy_place));
      INSERT INTO {read_table} ({copy_columns})
      VALUES (copy_id, copy_place, copy_payload, copy_tags, copy_time, copy_type, copy_metadata,
              copy_key || int8send(copy_place), copy_binary, pg_current_xact_id(), copy_place);
      RETURN NULL;
    EXCEPTION WHEN OTHERS THEN
      NULL;
    END

-- name: insert_without_unique_key
-- Above READ COMMITTED, a conflict with a copy that the snapshot does not see is an error. Catching
-- it costs a subtransaction, so that is done only where the application's own keys allow it.
IF current_setting('transaction_isolation') = 'read committed' THEN
  {insert};
  ELSE BEGIN
  {insert};
  EXCEPTION WHEN serialization_failure THEN
    NULL;
  END; END IF;

-- name: columns_insert
-- Overrides the values that the writer sent, unless the row is being moved between partitions. In
-- that case the update trigger has just run for this row, which keeps its sort key (NULL for a row
-- from before the installation). If the columns or the sequence are gone, the row counts as bypassed.
DECLARE
  moving text := current_setting('bridge.moving', true);
BEGIN
  IF moving <> '' THEN
    BEGIN
      IF moving = json_build_array({key}, NEW.bridge_txid::text, NEW.bridge_ordering)::text THEN
        PERFORM set_config('bridge.moving', '', true);
        RETURN NEW;
      END IF;
    EXCEPTION WHEN OTHERS THEN
      NULL;
    END;
  END IF;
  BEGIN
    NEW.bridge_ordering := NULL;
    NEW.bridge_txid := pg_current_xact_id();
    NEW.bridge_ordering := nextval({sequence_name}::regclass);
  EXCEPTION WHEN undefined_column THEN
    NULL;
  WHEN undefined_table OR invalid_schema_name OR insufficient_privilege THEN
    NEW.bridge_txid := NULL;
  END;
  RETURN NEW;
END

-- name: columns_update
-- After a key column was renamed or retyped, a moved row looks new. Relays stop until `bridge init`.
DECLARE
  moving text;
BEGIN
  BEGIN
    IF current_setting('bridge.renumbering', true) IS DISTINCT FROM 'on' THEN
      NEW.bridge_txid := OLD.bridge_txid;
      NEW.bridge_ordering := OLD.bridge_ordering;
    END IF;
    moving := json_build_array({key}, NEW.bridge_txid::text, NEW.bridge_ordering)::text;
  EXCEPTION WHEN OTHERS THEN
    moving := '';
  END;
  PERFORM set_config('bridge.moving', moving, true);
  RETURN NEW;
END
