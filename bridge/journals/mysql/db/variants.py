"""SQL that tells apart the rows that have one event id, entity and payload.

One event may have a row for each of its topics. The first row is listed in `bridge_keys` under the
plain key, with its variant, and each further one under its variant key.
"""

from bridge.journals.mysql.db.column_sql import RowExpressions
from bridge.journals.shared.named_sql import named_statements
from bridge.layouts import Layout

__all__ = ["variant", "variant_key"]


def variant(layout: Layout, row: RowExpressions) -> str:
    """Return SQL for a digest of a row's topic, type and headers."""
    values = [*([row.tags] if layout.tag_column else []), row.text(layout.event_type), row.metadata]
    digests = (_sql("variant_part", value=value) for value in values)
    return _sql("variant", digests=", ".join(digests))


def variant_key(key: str, variant: str) -> str:
    """Return SQL for the key of a row whose plain key another variant has taken."""
    return _sql("variant_key", key=key, variant=variant)


def _sql(name: str, **values: str) -> str:
    return named_statements("bridge.journals.mysql", "trigger")[name].format(**values)
