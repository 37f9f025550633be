"""One relay process: group membership, shard tasks, standby state and outbox purging."""
