"""The parts that the backends' sources for `bridge verify` share."""
