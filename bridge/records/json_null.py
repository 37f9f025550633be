"""The JSON value ``null`` as a payload, which deletes its key in a compacted topic.

SQLAlchemy stores `None` so in a JSON column. So does `bridge.writer` for a tombstone, because its
tables have no NULL payloads.
"""

__all__ = ["JSON_NULL", "is_json_null"]

JSON_NULL = b"null"


def is_json_null(payload: bytes | None, content_type: str | None) -> bool:
    """Return whether a payload is JSON's ``null``. In another media type, those bytes are data."""
    if payload != JSON_NULL or content_type is None:
        return False
    media_type = content_type.partition(";")[0].strip().lower()
    return media_type.endswith(("/json", "+json"))
