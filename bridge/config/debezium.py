"""The `records.debezium` section: the options of Debezium's outbox event router."""

from bridge.config.section import Section

__all__ = ["Debezium"]


class Debezium(Section):
    """How `records.format: debezium` writes keys, values and headers."""

    @property
    def description(self) -> str:
        """The settings that change keys or values. Cursors hold it: never change its wording."""
        return "debezium"
