"""The I/O of one shard: carries out the effects that the state machine returns."""
