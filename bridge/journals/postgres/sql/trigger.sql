-- The trigger functions. They run in the application's transaction and must never fail it.
-- A block with an EXCEPTION clause that writes nothing takes no transaction id.

-- name: function
CREATE OR REPLACE FUNCTION {function}() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp{settings} AS {body}

-- name: outbox
DECLARE
  copy_id text; copy_nr bigint; copy_payload {payload_type}; copy_tags text; copy_time bigint;
  copy_type text; copy_metadata text; copy_key bytea; copy_binary bytea; copy_place bigint;
BEGIN{on_delete}
  {guard};
  {copy};
  RETURN NULL;
END

-- name: note_delete
-- A row moves between partitions by a DELETE and an INSERT, whose triggers fire one after the other.
IF TG_OP = 'DELETE' THEN
    BEGIN
      PERFORM set_config('bridge.deleted', encode({old_key}, 'hex') || ' ' || TG_RELID, true);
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
      IF split_part(deleted, ' ', 1) = encode(copy_key, 'hex')
         AND split_part(deleted, ' ', 2) <> TG_RELID::text THEN
        BEGIN
          IF EXISTS (SELECT FROM {read_table} WHERE event_key = copy_key)
             OR EXISTS (SELECT FROM {purged} WHERE purged_key = copy_key) THEN
            {done};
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
      {done};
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
    INSERT INTO {read_table}
      (persistence_id, sequence_nr, payload, event_type, metadata, txid, ordering)
    SELECT concat_ws(' ', {uncopied}, TG_RELID, {location}), place, {whole_row}, SQLERRM,
           'raw:', pg_current_xact_id(), place
    FROM {next_place} AS place;
    {done};
  END;{skip_moved}
  copy_place := {next_place};
  {insert};
  INSERT INTO {read_table} ({copy_columns})
  VALUES (concat_ws(' ', {duplicate}, copy_place, left(copy_id, 200)), {number}, copy_payload,
          copy_tags, NULL, copy_type, copy_metadata, NULL, copy_binary, pg_current_xact_id(),
          copy_place);

-- name: doubtful_key
{missing} OR octet_length({id}) > {max_bytes} OR getdatabaseencoding() <> 'UTF8'

-- name: next_place
nextval({sequence_name}::regclass)

-- name: copy_statement
-- An INSERT under an exception handler would take a transaction id for each statement. So a query
-- first evaluates every expression (num_nonnulls forces that), and gives each event its `ordering`.
-- After an unusual row or a conflict, the loop copies all rows with these same values; a row that is
-- already copied conflicts with its equal and stays one copy.
-- A trigger that was recreated by hand may lack the transition table. Relays stop then.
DECLARE
    copy_places bigint[]; copy_events bigint; copy_plain boolean; copy_count bigint;
    copy_index integer := 0; new record;
  BEGIN
    BEGIN
      SELECT array_agg(CASE WHEN wanted THEN nextval({sequence_name}::regclass) END),
             count(*) FILTER (WHERE wanted),
             bool_and(NOT wanted OR (num_nonnulls({value_names}) > 0 AND NOT ({doubtful_key})))
      INTO copy_places, copy_events, copy_plain
      FROM (SELECT {values} FROM {inserted} AS raw) AS events;
    EXCEPTION WHEN undefined_table THEN
      RETURN NULL;
    WHEN OTHERS THEN
      NULL;
    END;
    IF copy_plain THEN
      {insert};
    END IF;
    FOR new IN SELECT * FROM {inserted} LOOP
      copy_index := copy_index + 1;
      {copy_row};
    END LOOP;
  END

-- name: insert_all
-- Returns if every event was inserted. Each scan of a transition table has the order of insertion.
INSERT INTO {read_table} ({copy_columns})
      SELECT stored_id, {number}, payload, tags, "timestamp", event_type, metadata, event_key,
             binary_payload, pg_current_xact_id(), place
      FROM (SELECT {values}, copy_places[row_number() OVER ()] AS place
            FROM {inserted} AS raw) AS events
      WHERE wanted
      ON CONFLICT DO NOTHING;
      GET DIAGNOSTICS copy_count = ROW_COUNT;
      IF copy_count = copy_events THEN
        RETURN NULL;
      END IF;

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
    {done};
  END IF;
  PERFORM FROM {read_table} WHERE persistence_id = copy_id AND sequence_nr = {number}
    AND ({compared}) IS DISTINCT FROM ({compared_with});
  IF NOT FOUND THEN
    {on_repeat};
  END IF;

-- name: note_repeat
-- The row may be a new event whose id was used before. It gets a copy under a longer key that counts
-- as purged, which relays skip and report. If that fails, the row is parked as a duplicate.
-- A statement trigger may have copied this very row already.
PERFORM FROM {read_table} WHERE event_key = copy_key AND ordering = copy_place;
    IF FOUND OR copy_key IS NULL THEN
      {done};
    END IF;
    BEGIN
      INSERT INTO {purged} (persistence_id, first_nr, last_nr, purged_key)
      VALUES (copy_id, copy_place, copy_place, copy_key || int8send(copy_place));
      INSERT INTO {read_table} ({copy_columns})
      VALUES (copy_id, copy_place, copy_payload, copy_tags, copy_time, copy_type, copy_metadata,
              copy_key || int8send(copy_place), copy_binary, pg_current_xact_id(), copy_place);
      {done};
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
