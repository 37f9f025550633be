-- The tables of migration 0001. Never change them: a change needs a migration of its own.
-- bridge/django/schema.py fills in the placeholders for each database.

-- name: bridge_projection_offsets
CREATE TABLE bridge_projection_offsets (
  projection {projection_key} NOT NULL,
  topic {topic_key} NOT NULL,
  {partition} INTEGER NOT NULL,
  epoch BIGINT NOT NULL,
  next_offset BIGINT NOT NULL,
  topic_id TEXT NOT NULL,
  leader_epoch INTEGER,
  PRIMARY KEY (projection, topic, {partition})
){options};

-- name: bridge_projection_heads
CREATE TABLE bridge_projection_heads (
  projection {projection_key} NOT NULL,
  topic {topic_key} NOT NULL,
  source {source_key} NOT NULL,
  entity {entity_key} NOT NULL,
  sequence_nr BIGINT NOT NULL,
  {partition} INTEGER NOT NULL,
  seen_offset BIGINT NOT NULL,
  PRIMARY KEY (projection, topic, source, entity)
){options};
CREATE INDEX bridge_projection_heads_seen
ON bridge_projection_heads (projection, topic, {partition}, seen_offset);

-- name: bridge_projection_late
CREATE TABLE bridge_projection_late (
  projection {projection_key} NOT NULL,
  topic {topic_key} NOT NULL,
  source {source_key} NOT NULL,
  entity {entity_key} NOT NULL,
  sequence_nr BIGINT NOT NULL,
  {partition} INTEGER NOT NULL,
  seen_offset BIGINT NOT NULL,
  PRIMARY KEY (projection, topic, source, entity, sequence_nr)
){options};
CREATE INDEX bridge_projection_late_seen
ON bridge_projection_late (projection, topic, {partition}, seen_offset);

-- name: bridge_projection_tags
CREATE TABLE bridge_projection_tags (
  projection {projection_key} NOT NULL,
  topics {long_text},
  PRIMARY KEY (projection)
){options};

-- name: bridge_projection_failures
CREATE TABLE bridge_projection_failures (
  projection {projection_key} NOT NULL,
  topic {topic_key} NOT NULL,
  {partition} INTEGER NOT NULL,
  record_offset BIGINT NOT NULL,
  next_offset BIGINT NOT NULL,
  source {long_text},
  entity {bytes},
  sequence_nr BIGINT,
  late {boolean},
  error {long_text} NOT NULL,
  at_ms BIGINT NOT NULL,
  PRIMARY KEY (projection, topic, {partition})
){options};

-- name: bridge_projection_dead_letters
CREATE TABLE bridge_projection_dead_letters (
  id {never_reused_id},
  projection {projection_key} NOT NULL,
  topic {topic_key} NOT NULL,
  {partition} INTEGER NOT NULL,
  record_offset BIGINT NOT NULL,
  at_ms BIGINT NOT NULL,
  source {source_key} NOT NULL,
  entity {entity_key} NOT NULL,
  sequence_nr BIGINT NOT NULL,
  attributes {long_text} NOT NULL,
  payload {bytes} NOT NULL,
  error {long_text}{id_constraint}
){options};
CREATE INDEX bridge_projection_dead_letters_entity
ON bridge_projection_dead_letters (projection, source, entity, id);

-- name: bridge_projection_skipped
CREATE TABLE bridge_projection_skipped (
  id {id},
  projection {projection_key} NOT NULL,
  topic {topic_key} NOT NULL,
  {partition} INTEGER NOT NULL,
  record_offset BIGINT NOT NULL,
  at_ms BIGINT NOT NULL,
  entity {bytes},
  sequence_nr BIGINT,
  action TEXT NOT NULL,
  operator {long_text} NOT NULL,
  note {long_text} NOT NULL,
  PRIMARY KEY (id)
){options};
