-- The tables of migration 0002. Never change them: a change needs a migration of its own.

-- name: bridge_projection_tables
CREATE TABLE bridge_projection_tables (
  projection TEXT NOT NULL,
  table_name TEXT NOT NULL,
  expected_rows BIGINT,
  PRIMARY KEY (projection, table_name)
);

-- name: bridge_projection_flushed
CREATE TABLE bridge_projection_flushed (
  projection TEXT NOT NULL,
  topic TEXT NOT NULL,
  topic_id TEXT NOT NULL,
  PRIMARY KEY (projection, topic)
);
