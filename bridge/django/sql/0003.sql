-- The changes of migration 0003. Never change them: a change needs a migration of its own.
-- bridge/django/schema.py fills in the placeholders, and skips each table or table__column that exists.

-- name: bridge_projection_heads__digests
ALTER TABLE bridge_projection_heads ADD COLUMN digests {short_bytes};

-- name: bridge_projection_late__digests
ALTER TABLE bridge_projection_late ADD COLUMN digests {short_bytes};

-- name: bridge_projection_failures__digests
ALTER TABLE bridge_projection_failures ADD COLUMN digests {short_bytes};

-- name: bridge_projection_tags__replaces
ALTER TABLE bridge_projection_tags ADD COLUMN replaces TEXT;

-- name: bridge_projection_tags__lost_offsets
ALTER TABLE bridge_projection_tags ADD COLUMN lost_offsets BIGINT;

-- name: bridge_projection_tags__retired
ALTER TABLE bridge_projection_tags ADD COLUMN retired {boolean};

-- name: bridge_projection_tables__kind
ALTER TABLE bridge_projection_tables ADD COLUMN kind TEXT;

-- name: bridge_projection_tables__has_rows
ALTER TABLE bridge_projection_tables ADD COLUMN has_rows {boolean};

-- name: bridge_projection_tables__storage_id
ALTER TABLE bridge_projection_tables ADD COLUMN storage_id TEXT;

-- name: bridge_projection_tables__handler
ALTER TABLE bridge_projection_tables ADD COLUMN handler TEXT;
