"""Logic that several backends use: witness, purge checkpoints, row mapping, named SQL."""
