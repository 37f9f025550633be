"""Logic that several backends use."""
