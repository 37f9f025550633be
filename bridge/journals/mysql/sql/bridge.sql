-- The tables that bridge creates. Their columns are a public contract. {collation} compares byte by
-- byte, trailing spaces included: utf8mb4_nopad_bin on MariaDB, utf8mb4_0900_bin on MySQL.

-- name: create_events
CREATE TABLE IF NOT EXISTS bridge_events (
  ordering       BIGINT       NOT NULL AUTO_INCREMENT PRIMARY KEY,
  persistence_id VARCHAR(255) NOT NULL,
  sequence_nr    BIGINT       NOT NULL CHECK (sequence_nr > 0),
  event_type     VARCHAR(255) NOT NULL,
  content_type   VARCHAR(255) NOT NULL DEFAULT 'application/json',
  payload        LONGBLOB     NOT NULL,
  tags           LONGTEXT     NOT NULL DEFAULT ('[]'),
  metadata       LONGTEXT     NOT NULL DEFAULT ('{{}}'),
  timestamp_ms   BIGINT       NOT NULL,
  UNIQUE KEY bridge_events_identity (persistence_id, sequence_nr)
) ENGINE = InnoDB, CHARACTER SET utf8mb4, COLLATE {collation}

-- name: create_outbox
-- Stores the payload as UTF-8 bytes, whatever the journal's character set. An event without a
-- sequence number gets its `ordering` as one.
CREATE TABLE IF NOT EXISTS bridge_outbox (
  ordering       BIGINT       NOT NULL AUTO_INCREMENT PRIMARY KEY,
  persistence_id VARCHAR(255) NOT NULL,
  sequence_nr    BIGINT       {numbered},
  payload        LONGBLOB,
  tags           LONGTEXT,
  `timestamp`    BIGINT,
  event_type     LONGTEXT,
  metadata       LONGTEXT,
  UNIQUE KEY bridge_outbox_identity (persistence_id, sequence_nr)
) ENGINE = InnoDB, CHARACTER SET utf8mb4, COLLATE {collation}

-- name: create_tags
-- Copies of tags that the journal keeps in a separate table. `event` matches the `tags` column of
-- the event's outbox row.
CREATE TABLE IF NOT EXISTS bridge_tags (
  id    BIGINT       NOT NULL AUTO_INCREMENT PRIMARY KEY,
  event VARCHAR(300) NOT NULL,
  tag   LONGTEXT     NOT NULL,
  KEY bridge_tags_event (event)
) ENGINE = InnoDB, CHARACTER SET utf8mb4, COLLATE {collation}

-- name: create_keys
-- The sequence number assigned to each event of a journal that has none. `variant` is a digest of its
-- topic, type and headers. An event that differs from the first of its key only in those has a
-- `variant_key`.
CREATE TABLE IF NOT EXISTS bridge_keys (
  number    BIGINT NOT NULL AUTO_INCREMENT PRIMARY KEY,
  event_key BINARY(16),
  variant   BINARY(4),
  UNIQUE KEY bridge_keys_event (event_key)
) ENGINE = InnoDB

-- name: create_purged
-- Ranges of sequence numbers whose outbox rows were purged.
CREATE TABLE IF NOT EXISTS bridge_purged (
  persistence_id VARCHAR(255) NOT NULL,
  first_nr       BIGINT       NOT NULL,
  last_nr        BIGINT       NOT NULL,
  PRIMARY KEY (persistence_id, first_nr)
) ENGINE = InnoDB, CHARACTER SET utf8mb4, COLLATE {collation}

-- name: create_before
-- The events that existed at a relay's start position in the binary log: its backfill.
CREATE TABLE IF NOT EXISTS bridge_before (
  app            VARCHAR(64)  NOT NULL,
  journal        VARCHAR(64)  NOT NULL,
  persistence_id VARCHAR(255) NOT NULL,
  sequence_nr    BIGINT       NOT NULL,
  PRIMARY KEY (app, journal, persistence_id, sequence_nr)
) ENGINE = InnoDB, CHARACTER SET utf8mb4, COLLATE {collation}

-- name: create_queue
-- The published events whose rows the clean-up has yet to delete or mark, in bundles.
CREATE TABLE IF NOT EXISTS bridge_queue (
  app     VARCHAR(64) NOT NULL,
  journal VARCHAR(64) NOT NULL,
  time_ms BIGINT      NOT NULL,
  id      CHAR(32)    NOT NULL,
  entries LONGTEXT    NOT NULL,
  PRIMARY KEY (app, journal, time_ms, id)
) ENGINE = InnoDB, CHARACTER SET utf8mb4, COLLATE {collation}

-- name: create_state
-- Relay state kept in the journal's own database, so that a restored copy can be detected.
CREATE TABLE IF NOT EXISTS bridge_state (
  app     VARCHAR(64) NOT NULL,
  journal VARCHAR(64) NOT NULL,
  `key`   VARCHAR(64) NOT NULL,
  value   LONGTEXT    NOT NULL,
  PRIMARY KEY (app, journal, `key`)
) ENGINE = InnoDB, CHARACTER SET utf8mb4, COLLATE {collation}
