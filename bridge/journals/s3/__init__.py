"""The object storage backend, through the S3 API."""
