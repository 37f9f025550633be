-- Tables of our own. The columns are a public contract. {collation} compares byte by byte, trailing
-- spaces included: utf8mb4_nopad_bin on MariaDB, utf8mb4_0900_bin on MySQL.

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
-- The payload as UTF-8 bytes, whatever character set the journal has. An event without a sequence number
-- gets its `ordering`.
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
-- Tags that the journal has in a table of their own; `event` is in the `tags` of the event's copy.
CREATE TABLE IF NOT EXISTS bridge_tags (
  id    BIGINT       NOT NULL AUTO_INCREMENT PRIMARY KEY,
  event VARCHAR(300) NOT NULL,
  tag   LONGTEXT     NOT NULL,
  KEY bridge_tags_event (event)
) ENGINE = InnoDB, CHARACTER SET utf8mb4, COLLATE {collation}

-- name: create_keys
-- Events without sequence numbers of their own: the number that each one was given.
CREATE TABLE IF NOT EXISTS bridge_keys (
  number    BIGINT NOT NULL AUTO_INCREMENT PRIMARY KEY,
  event_key BINARY(16),
  UNIQUE KEY bridge_keys_event (event_key)
) ENGINE = InnoDB

-- name: create_purged
-- Which events had a row in the outbox that is purged: runs of their numbers.
CREATE TABLE IF NOT EXISTS bridge_purged (
  persistence_id VARCHAR(255) NOT NULL,
  first_nr       BIGINT       NOT NULL,
  last_nr        BIGINT       NOT NULL,
  PRIMARY KEY (persistence_id, first_nr)
) ENGINE = InnoDB, CHARACTER SET utf8mb4, COLLATE {collation}

-- name: create_before
-- Which events were there when the binary log began to be read for a reader: they are its history.
CREATE TABLE IF NOT EXISTS bridge_before (
  app            VARCHAR(64)  NOT NULL,
  journal        VARCHAR(64)  NOT NULL,
  persistence_id VARCHAR(255) NOT NULL,
  sequence_nr    BIGINT       NOT NULL,
  PRIMARY KEY (app, journal, persistence_id, sequence_nr)
) ENGINE = InnoDB, CHARACTER SET utf8mb4, COLLATE {collation}

-- name: create_state
-- What the relay remembers in the journal's own database, so that a restored copy can be told.
CREATE TABLE IF NOT EXISTS bridge_state (
  app     VARCHAR(64) NOT NULL,
  journal VARCHAR(64) NOT NULL,
  `key`   VARCHAR(64) NOT NULL,
  value   LONGTEXT    NOT NULL,
  PRIMARY KEY (app, journal, `key`)
) ENGINE = InnoDB, CHARACTER SET utf8mb4, COLLATE {collation}
