-- What `bridge init` created in format 1. Never change this file.

CREATE TABLE IF NOT EXISTS bridge_state (
  app     VARCHAR(64) NOT NULL,
  journal VARCHAR(64) NOT NULL,
  `key`   VARCHAR(64) NOT NULL,
  value   LONGTEXT    NOT NULL,
  PRIMARY KEY (app, journal, `key`)
) ENGINE = InnoDB, CHARACTER SET utf8mb4, COLLATE {collation};

CREATE TABLE IF NOT EXISTS bridge_outbox (
  ordering       BIGINT       NOT NULL AUTO_INCREMENT PRIMARY KEY,
  persistence_id VARCHAR(255) NOT NULL,
  sequence_nr    BIGINT       NOT NULL,
  payload        LONGBLOB,
  tags           LONGTEXT,
  `timestamp`    BIGINT,
  event_type     LONGTEXT,
  metadata       LONGTEXT,
  UNIQUE KEY bridge_outbox_identity (persistence_id, sequence_nr)
) ENGINE = InnoDB, CHARACTER SET utf8mb4, COLLATE {collation};

CREATE TABLE IF NOT EXISTS bridge_purged (
  persistence_id VARCHAR(255) NOT NULL,
  first_nr       BIGINT       NOT NULL,
  last_nr        BIGINT       NOT NULL,
  PRIMARY KEY (persistence_id, first_nr)
) ENGINE = InnoDB, CHARACTER SET utf8mb4, COLLATE {collation};

CREATE TRIGGER bridge_outbox_copy AFTER INSERT ON `events` FOR EACH ROW
  IF TRUE THEN
    INSERT INTO bridge_outbox
      (persistence_id, sequence_nr, payload, tags, `timestamp`, event_type, metadata)
    VALUES (NEW.`persistence_id`, NEW.`sequence_nr`, CONVERT(NEW.`payload` USING utf8mb4), NEW.`tags`, NEW.`timestamp`, NULL, NULL)
    ON DUPLICATE KEY UPDATE sequence_nr = bridge_outbox.sequence_nr;
  END IF;

INSERT INTO bridge_state VALUES ('', 'events', 'system', '0123456789abcdef0123456789abcdef'),
  ('', 'events', 'install', '{"layout": "actor-ts", "install": "outbox", "table": "events"}');
