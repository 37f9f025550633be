"""The relay's compacted state topics: cursors, parked entities, published heads."""
