"""Complete a relay's hint with the flags and settings that depend on the configuration."""

import re

from bridge.config import Config
from bridge.errors import BridgeError
from bridge.journals.shared.restores.witness import IF_LOG_GAP, OWN_APP

__all__ = ["complete_hint"]

_REANCHOR = "`bridge cursors reanchor`"
_FOR_ONE_JOURNAL = re.compile(
    r"`(bridge (?:init|uninstall|relay|pause|resume|cut-over|cursors|topics)"
    r"(?![^`]*--journal)[^`]*)`"
)
_REINSTALL = "run {uninstall}, change `app`, and run `bridge init`"
_DROP_EVENTS = "`bridge uninstall --drop-events` (which gives up the events of deleted rows)"
_IF_UNKNOWN = "If reanchor asks for a decision, add `--if-unknown publish` or `--if-unknown skip`"
_IF_NO_START = "If reanchor refuses `start: now`, set `start: beginning` to publish old rows too"


def complete_hint(error: BridgeError, config: Config, name: str) -> None:
    """Change the hint of an error of this journal; a second call changes nothing."""
    journal, hint = config.journals[name], error.hint or ""
    if _REANCHOR in hint and "--if-unknown" not in hint:
        hint = hint.replace(f". {IF_LOG_GAP}", "")
        if journal.is_outbox_from_log and error.code.startswith("log-"):
            hint = hint.replace(_REANCHOR, "`bridge cursors reanchor --drop-events`")
        elif journal.capabilities.reads_log:
            hint += f". {IF_LOG_GAP}"
        if journal.start == "now" and not journal.is_outbox_from_log:
            hint += f". {_IF_NO_START}"
        hint += f". {_IF_UNKNOWN}"
    # A slot belongs to its app, and would stay behind. But `uninstall` drops bridge's own journal.
    if journal.capabilities.reads_log and journal.layout != "bridge":
        uninstall = _DROP_EVENTS if journal.is_outbox_from_log else "`bridge uninstall`"
        hint = hint.replace(f"{OWN_APP}.", f"{OWN_APP}: {_REINSTALL.format(uninstall=uninstall)}.")
    if len(config.journals) > 1:
        hint = _FOR_ONE_JOURNAL.sub(rf"`\1 --journal {name}`", hint)
    error.hint = hint or None
