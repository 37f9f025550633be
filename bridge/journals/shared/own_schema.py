"""The name of the schema that holds bridge's objects on PostgreSQL."""

import hashlib
import re

__all__ = ["MAX_NAME_BYTES", "own_schema_name"]

MAX_NAME_BYTES = 63
_DIGEST_CHARS = 8


def own_schema_name(schema: str, table: str) -> str:
    """Return the name of bridge's schema for a table. It is a stored format, and needs no quotes.

    A digest keeps names apart that are cut, simplified or ambiguous (`a_b.c` and `a.b_c`).
    """
    name = f"bridge_{schema}_{table}"
    simple = re.sub("[^a-z0-9_]", "_", name.lower())
    if simple == name and "_" not in schema and len(name) <= MAX_NAME_BYTES:
        return name
    digest = hashlib.sha256(f"{schema}\0{table}".encode()).hexdigest()
    return f"{simple[: MAX_NAME_BYTES - _DIGEST_CHARS - 1]}_{digest[:_DIGEST_CHARS]}"
