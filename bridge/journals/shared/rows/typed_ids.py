"""Convert a published id back to a column's type, so that the column's index can find it."""

import re

__all__ = ["integer_id", "uuid_bytes"]

_INTEGER = re.compile(r"-?[0-9]{1,20}")
_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


def integer_id(persistence_id: str) -> int | None:
    """Return the 64-bit integer, signed or not, that an id spells; None if it spells none."""
    number = int(persistence_id) if _INTEGER.fullmatch(persistence_id) else None
    return number if number is not None and -(2**63) <= number < 2**64 else None


def uuid_bytes(persistence_id: str) -> bytes | None:
    """Return the 16 bytes of an id that is a lower-case UUID; None for any other id."""
    is_uuid = _UUID.fullmatch(persistence_id)
    return bytes.fromhex(persistence_id.replace("-", "")) if is_uuid else None
