-- The tables of migration 0001. Never change them: a change needs a migration of its own.

-- name: bridge_projection_offsets
CREATE TABLE bridge_projection_offsets (
  projection TEXT NOT NULL,
  topic TEXT NOT NULL,
  partition INTEGER NOT NULL,
  epoch BIGINT NOT NULL,
  next_offset BIGINT NOT NULL,
  topic_id TEXT NOT NULL,
  leader_epoch INTEGER,
  PRIMARY KEY (projection, topic, partition)
);

-- name: bridge_projection_heads
CREATE TABLE bridge_projection_heads (
  projection TEXT NOT NULL,
  topic TEXT NOT NULL,
  source TEXT NOT NULL,
  entity BLOB NOT NULL,
  sequence_nr BIGINT NOT NULL,
  partition INTEGER NOT NULL,
  seen_offset BIGINT NOT NULL,
  PRIMARY KEY (projection, topic, source, entity)
);
CREATE INDEX bridge_projection_heads_seen
ON bridge_projection_heads (projection, topic, partition, seen_offset);

-- name: bridge_projection_late
CREATE TABLE bridge_projection_late (
  projection TEXT NOT NULL,
  topic TEXT NOT NULL,
  source TEXT NOT NULL,
  entity BLOB NOT NULL,
  sequence_nr BIGINT NOT NULL,
  partition INTEGER NOT NULL,
  seen_offset BIGINT NOT NULL,
  PRIMARY KEY (projection, topic, source, entity, sequence_nr)
);
CREATE INDEX bridge_projection_late_seen
ON bridge_projection_late (projection, topic, partition, seen_offset);

-- name: bridge_projection_tags
CREATE TABLE bridge_projection_tags (
  projection TEXT NOT NULL,
  topics TEXT,
  PRIMARY KEY (projection)
);

-- name: bridge_projection_failures
CREATE TABLE bridge_projection_failures (
  projection TEXT NOT NULL,
  topic TEXT NOT NULL,
  partition INTEGER NOT NULL,
  record_offset BIGINT NOT NULL,
  next_offset BIGINT NOT NULL,
  source TEXT,
  entity BLOB,
  sequence_nr BIGINT,
  late BOOLEAN,
  error TEXT NOT NULL,
  at_ms BIGINT NOT NULL,
  PRIMARY KEY (projection, topic, partition)
);

-- name: bridge_projection_dead_letters
CREATE TABLE bridge_projection_dead_letters (
  id INTEGER NOT NULL PRIMARY KEY AUTOINCREMENT,
  projection TEXT NOT NULL,
  topic TEXT NOT NULL,
  partition INTEGER NOT NULL,
  record_offset BIGINT NOT NULL,
  at_ms BIGINT NOT NULL,
  source TEXT NOT NULL,
  entity BLOB NOT NULL,
  sequence_nr BIGINT NOT NULL,
  attributes TEXT NOT NULL,
  payload BLOB NOT NULL,
  error TEXT
);
CREATE INDEX bridge_projection_dead_letters_entity
ON bridge_projection_dead_letters (projection, source, entity, id);

-- name: bridge_projection_skipped
CREATE TABLE bridge_projection_skipped (
  id INTEGER NOT NULL,
  projection TEXT NOT NULL,
  topic TEXT NOT NULL,
  partition INTEGER NOT NULL,
  record_offset BIGINT NOT NULL,
  at_ms BIGINT NOT NULL,
  entity BLOB,
  sequence_nr BIGINT,
  action TEXT NOT NULL,
  operator TEXT NOT NULL,
  note TEXT NOT NULL,
  PRIMARY KEY (id)
);
