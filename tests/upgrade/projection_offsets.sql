-- The offset tables as version 0.1.0 left them after anna's events 1, 2, 4, 5 and a late 3.
BEGIN TRANSACTION;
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
INSERT INTO "bridge_projection_heads" VALUES('totals','shop.orders','/shop/orders',X'616E6E61',5,0,3);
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
INSERT INTO "bridge_projection_late" VALUES('totals','shop.orders','/shop/orders',X'616E6E61',3,0,4);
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
INSERT INTO "bridge_projection_offsets" VALUES('totals','shop.orders',0,1,5,'id',NULL);
CREATE INDEX bridge_projection_heads_seen ON bridge_projection_heads (projection, topic, partition, seen_offset);
CREATE INDEX bridge_projection_late_seen ON bridge_projection_late (projection, topic, partition, seen_offset);
COMMIT;
