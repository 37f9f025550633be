-- The tables of migration 0001. Never change them: a change needs a migration of its own.

-- name: bridge_projection_offsets
CREATE TABLE bridge_projection_offsets (
  projection VARBINARY(255) NOT NULL,
  topic VARBINARY(249) NOT NULL,
  `partition` INTEGER NOT NULL,
  epoch BIGINT NOT NULL,
  next_offset BIGINT NOT NULL,
  topic_id TEXT NOT NULL,
  leader_epoch INTEGER,
  PRIMARY KEY (projection, topic, `partition`)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC CHARSET=utf8mb4;

-- name: bridge_projection_heads
CREATE TABLE bridge_projection_heads (
  projection VARBINARY(255) NOT NULL,
  topic VARBINARY(249) NOT NULL,
  source VARBINARY(500) NOT NULL,
  entity VARBINARY(2048) NOT NULL,
  sequence_nr BIGINT NOT NULL,
  `partition` INTEGER NOT NULL,
  seen_offset BIGINT NOT NULL,
  PRIMARY KEY (projection, topic, source, entity)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC CHARSET=utf8mb4;
CREATE INDEX bridge_projection_heads_seen
ON bridge_projection_heads (projection, topic, `partition`, seen_offset);

-- name: bridge_projection_late
CREATE TABLE bridge_projection_late (
  projection VARBINARY(255) NOT NULL,
  topic VARBINARY(249) NOT NULL,
  source VARBINARY(500) NOT NULL,
  entity VARBINARY(2048) NOT NULL,
  sequence_nr BIGINT NOT NULL,
  `partition` INTEGER NOT NULL,
  seen_offset BIGINT NOT NULL,
  PRIMARY KEY (projection, topic, source, entity, sequence_nr)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC CHARSET=utf8mb4;
CREATE INDEX bridge_projection_late_seen
ON bridge_projection_late (projection, topic, `partition`, seen_offset);

-- name: bridge_projection_tags
CREATE TABLE bridge_projection_tags (
  projection VARBINARY(255) NOT NULL,
  topics LONGTEXT,
  PRIMARY KEY (projection)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC CHARSET=utf8mb4;

-- name: bridge_projection_failures
CREATE TABLE bridge_projection_failures (
  projection VARBINARY(255) NOT NULL,
  topic VARBINARY(249) NOT NULL,
  `partition` INTEGER NOT NULL,
  record_offset BIGINT NOT NULL,
  next_offset BIGINT NOT NULL,
  source LONGTEXT,
  entity LONGBLOB,
  sequence_nr BIGINT,
  late BOOL,
  error LONGTEXT NOT NULL,
  at_ms BIGINT NOT NULL,
  PRIMARY KEY (projection, topic, `partition`)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC CHARSET=utf8mb4;

-- name: bridge_projection_dead_letters
CREATE TABLE bridge_projection_dead_letters (
  id BIGINT NOT NULL AUTO_INCREMENT,
  projection VARBINARY(255) NOT NULL,
  topic VARBINARY(249) NOT NULL,
  `partition` INTEGER NOT NULL,
  record_offset BIGINT NOT NULL,
  at_ms BIGINT NOT NULL,
  source VARBINARY(500) NOT NULL,
  entity VARBINARY(2048) NOT NULL,
  sequence_nr BIGINT NOT NULL,
  attributes LONGTEXT NOT NULL,
  payload LONGBLOB NOT NULL,
  error LONGTEXT,
  PRIMARY KEY (id)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC CHARSET=utf8mb4;
CREATE INDEX bridge_projection_dead_letters_entity
ON bridge_projection_dead_letters (projection, source, entity, id);

-- name: bridge_projection_skipped
CREATE TABLE bridge_projection_skipped (
  id BIGINT NOT NULL AUTO_INCREMENT,
  projection VARBINARY(255) NOT NULL,
  topic VARBINARY(249) NOT NULL,
  `partition` INTEGER NOT NULL,
  record_offset BIGINT NOT NULL,
  at_ms BIGINT NOT NULL,
  entity LONGBLOB,
  sequence_nr BIGINT,
  action TEXT NOT NULL,
  operator LONGTEXT NOT NULL,
  note LONGTEXT NOT NULL,
  PRIMARY KEY (id)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC CHARSET=utf8mb4;
