-- The tables of migration 0002. Never change them: a change needs a migration of its own.

-- name: bridge_projection_tables
CREATE TABLE bridge_projection_tables (
  projection VARBINARY(255) NOT NULL,
  table_name VARBINARY(1024) NOT NULL,
  expected_rows BIGINT,
  PRIMARY KEY (projection, table_name)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC CHARSET=utf8mb4;

-- name: bridge_projection_flushed
CREATE TABLE bridge_projection_flushed (
  projection VARBINARY(255) NOT NULL,
  topic VARBINARY(249) NOT NULL,
  topic_id TEXT NOT NULL,
  PRIMARY KEY (projection, topic)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC CHARSET=utf8mb4;
