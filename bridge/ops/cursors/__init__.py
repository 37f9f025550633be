"""`bridge cursors`: show committed cursors, and change them while no relay runs."""
