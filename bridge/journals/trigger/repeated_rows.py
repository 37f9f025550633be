"""Rows that repeat an event without a trace, because the trigger was missing or has failed."""

from typing import Final

__all__ = ["UNCHECKED_KEY", "UUID"]

UNCHECKED_KEY: Final = "repeats_unchecked"
"""The key in `bridge_state` of the number up to which an event may have been repeated unnoticed.

A row with the key of such an event may be a new one, so the clean-up keeps it.
"""

UUID: Final = "^[0-9a-fA-F]{8}(-?[0-9a-fA-F]{4}){3}-?[0-9a-fA-F]{12}$"
"""Matches an event id that no new event gets again."""
