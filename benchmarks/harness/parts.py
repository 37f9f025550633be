"""The parts of ``python -m benchmarks``, and the databases on which each is measured."""

from collections.abc import Collection

from benchmarks.harness.servers import MARIADB, MYSQL, POSTGRES

__all__ = ["PARTS", "PART_NAMES", "chosen_parts"]

_BOTH = (POSTGRES, MARIADB)
_ALL = (*_BOTH, MYSQL)

PARTS = {
    "drain": _BOTH,
    "single": _ALL,
    "latency": _BOTH,
    "quiet": _BOTH,
    "busy": _BOTH,
    "numbered": (POSTGRES,),
    "not-due": _BOTH,
    "replicated": (POSTGRES,),
    "writers": _BOTH,
}
PART_NAMES = [*PARTS, *(f"{part}:{product}" for part in PARTS for product in PARTS[part])]
"""A part on all its databases, or on one."""


def chosen_parts(product: str, wanted: Collection[str], skipped: Collection[str]) -> set[str]:
    """Return the parts to measure on a database. Both collections hold `PART_NAMES`."""

    def is_among(part: str, names: Collection[str]) -> bool:
        return part in names or f"{part}:{product}" in names

    possible = (part for part, products in PARTS.items() if product in products)
    return {part for part in possible if is_among(part, wanted) and not is_among(part, skipped)}
