"""Values that all parts share: rows, positions, cursors, snapshots, GTIDs, shards."""
