CREATE TABLE outbox (
  id uuid PRIMARY KEY DEFAULT gen_random_uuid(),
  aggregatetype text NOT NULL,  -- names the topic
  aggregateid text NOT NULL,    -- the record's key
  type text NOT NULL,
  payload jsonb NOT NULL
);
