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
  sequence_nr    BIGINT       NULL,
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

CREATE TRIGGER bridge_outbox_copy AFTER INSERT ON `outbox` FOR EACH ROW
  IF TRUE THEN
    INSERT INTO bridge_outbox
      (persistence_id, sequence_nr, payload, tags, `timestamp`, event_type, metadata)
    VALUES (NEW.`aggregateid`, NULL, CONVERT(NEW.`payload` USING utf8mb4), JSON_QUOTE(CONVERT(NEW.`aggregatetype` USING utf8mb4)), FLOOR(UNIX_TIMESTAMP(NOW(3)) * 1000), CONVERT(NEW.`type` USING utf8mb4), JSON_MERGE_PATCH(COALESCE(NULL, '{}'), JSON_OBJECT('id', IF(CHARSET(CONCAT(NEW.`id`)) = 'binary',
   IF(OCTET_LENGTH(NEW.`id`) = 16,
      LOWER(CONCAT_WS('-', HEX(SUBSTRING(NEW.`id`, 1, 4)), HEX(SUBSTRING(NEW.`id`, 5, 2)),
                      HEX(SUBSTRING(NEW.`id`, 7, 2)), HEX(SUBSTRING(NEW.`id`, 9, 2)),
                      HEX(SUBSTRING(NEW.`id`, 11)))),
      LOWER(HEX(NEW.`id`))),
   CONVERT(NEW.`id` USING utf8mb4)))))
    ON DUPLICATE KEY UPDATE sequence_nr = bridge_outbox.sequence_nr;
    UPDATE bridge_outbox SET sequence_nr = ordering WHERE ordering = LAST_INSERT_ID();
  END IF;

INSERT INTO bridge_state VALUES ('', 'outbox', 'system', '0123456789abcdef0123456789abcdef'),
  ('', 'outbox', 'install', '{"layout": "debezium-outbox", "install": "outbox", "table": "outbox"}');
