"""The table layouts of journals, by their names in the configuration."""

from bridge.layouts.builtin import BRIDGE, BRIDGE_COLUMNS, LAYOUTS, THIRD_PARTY_LAYOUTS
from bridge.layouts.model import (
    FixedTags,
    Layout,
    SentMark,
    TagColumn,
    TagFormat,
    Tags,
    TagTable,
    TimeFormat,
)
from bridge.layouts.references import Reference, reference

__all__ = [
    "BRIDGE",
    "BRIDGE_COLUMNS",
    "LAYOUTS",
    "THIRD_PARTY_LAYOUTS",
    "FixedTags",
    "Layout",
    "Reference",
    "SentMark",
    "TagColumn",
    "TagFormat",
    "TagTable",
    "Tags",
    "TimeFormat",
    "reference",
]
