-- Queries of `bridge status` and `bridge check`. They are independent of the relay's queries.

-- name: lag_id
SELECT COUNT(*), MIN(time), MAX(time) FROM (
  (SELECT {time} AS time FROM {read_table} WHERE ordering > %(above)s LIMIT %(limit)s)
  UNION ALL
  (SELECT {time}
   FROM JSON_TABLE(%(missing)s, '$[*]' COLUMNS (first_id BIGINT PATH '$[0]',
                                                last_id BIGINT PATH '$[1]')) AS missing
   STRAIGHT_JOIN {read_table} FORCE INDEX (PRIMARY)
   ON ordering BETWEEN missing.first_id AND missing.last_id LIMIT %(limit)s)
  LIMIT %(limit)s) AS waiting

-- name: lag_backfill
SELECT COUNT(*), MIN(time), MAX(time) FROM (
  (SELECT journal.{time} AS time FROM {journal} AS journal
   WHERE {is_backfill} AND {unpublished} LIMIT %(limit)s)
  UNION ALL
  (SELECT `timestamp` FROM {read_table} WHERE ordering > 0 LIMIT %(limit)s)
  LIMIT %(limit)s) AS waiting

-- name: tag_lists
-- Samples arbitrary journal rows (for the backfill) and the newest rows.
SELECT tags FROM (SELECT LEFT(CONVERT(tags USING binary), 65536) AS tags
                  FROM {journal} AS source LIMIT %(rows)s) AS oldest
UNION
SELECT tags FROM (SELECT LEFT(CONVERT({copied_tags} USING binary), 65536) AS tags
                  FROM {read_table} ORDER BY ordering DESC LIMIT %(rows)s) AS newest

-- name: some_tag_lists
SELECT LEFT(CONVERT(tags USING binary), 65536) FROM {waiting} AS source LIMIT %(rows)s

-- name: outbox_rows
SELECT COUNT(*) FROM (SELECT 1 FROM {read_table} LIMIT %(limit)s) AS found

-- name: outbox_readers
SELECT CONCAT(app, '/', journal) FROM bridge_state WHERE `key` = %(key)s ORDER BY 1
