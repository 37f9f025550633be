-- Migrations of a trigger's tables. The placeholders are those of the installer's statements.

-- name: predates_format_4
-- Format 1 has no record, and that of format 2 has no member `format`.
NOT EXISTS (
  SELECT FROM {state} WHERE app = '' AND journal = {table_text}
    AND CASE WHEN key = 'format' THEN (value::json ->> 'format')::int >= 4 END)

-- name: add_event_keys
-- Copies of format 1 have the event's id among their headers.
UPDATE {read_table} AS copied SET event_key = keyed.event_key
FROM (SELECT DISTINCT ON (1) {event_key} AS event_key, ctid AS copy_at
      FROM {read_table},
           nullif(split_part(split_part(metadata COLLATE "C", {header}, 2), '"', 1), '') AS event_id
      WHERE event_key IS NULL ORDER BY 1, ordering) AS keyed
WHERE copied.ctid = keyed.copy_at AND keyed.event_key IS NOT NULL
  AND NOT EXISTS (SELECT FROM {read_table} AS other WHERE other.event_key = keyed.event_key)

-- name: locate_saved_rows
-- A statement trigger could not see a row's ctid. This finds the rows that it saved by their text, in
-- one scan of the journal. Trimming ignores columns that were added since and are NULL.
DO $bridge$
BEGIN
  IF EXISTS (SELECT FROM {read_table} WHERE {is_unlocated}) THEN
    {settings}
    WITH kept AS MATERIALIZED (
      SELECT ctid AS kept_at, sha256(btrim({saved_bytes}, ',)')) AS digest
      FROM {read_table} WHERE {is_unlocated}
    )
    UPDATE {read_table} AS saved
    SET persistence_id = concat_ws(' ', {uncopied}, j.tableoid, j.ctid, j.xmin)
    FROM kept JOIN {journal} AS j ON digest = sha256(btrim({row_bytes}, ',)'))
    WHERE saved.ctid = kept_at;
  END IF;
END
$bridge$

-- name: is_unlocated
starts_with(persistence_id, {uncopied}) AND split_part(persistence_id, ' ', 3) = '(0,0)'
