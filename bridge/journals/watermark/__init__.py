"""The `watermark` ordering, for stores that have no commit order."""
