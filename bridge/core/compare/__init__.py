"""The two questions that the backfill and every repair ask of rows and records."""
