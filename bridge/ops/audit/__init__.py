"""Read topics and journals in bulk, for `verify`, `reanchor` and `cut-over`."""
