-- The tables of migration 0002. Never change them: a change needs a migration of its own.
-- bridge/django/schema.py fills in the placeholders for each database.

-- name: bridge_projection_tables
CREATE TABLE bridge_projection_tables (
  projection {projection_key} NOT NULL,
  table_name {table_name_key} NOT NULL,
  expected_rows BIGINT,
  PRIMARY KEY (projection, table_name)
){options};

-- name: bridge_projection_flushed
CREATE TABLE bridge_projection_flushed (
  projection {projection_key} NOT NULL,
  topic {topic_key} NOT NULL,
  topic_id TEXT NOT NULL,
  PRIMARY KEY (projection, topic)
){options};
