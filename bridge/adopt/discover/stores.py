"""Propose a configuration for a store without an order, by trying each of its layouts."""

from collections.abc import Sequence
from typing import NamedTuple

from bridge.adopt.config_text import validated
from bridge.adopt.discover.proposal import JOURNAL, Settings
from bridge.config.backends.model import Backend
from bridge.errors import BridgeError, SetupError
from bridge.journals.ports.findings import Finding
from bridge.journals.ports.risks import Risk
from bridge.journals.registry import open_installer
from bridge.relay.risks import set_up_risks

__all__ = ["StoreProposal", "propose_store"]


class StoreProposal(NamedTuple):
    """The keys of a journal apart from its URL, and what `bridge check` would say about it."""

    keys: dict[str, str]
    findings: Sequence[Finding]
    risks: Sequence[Risk]


def propose_store(settings: Settings, backend: Backend, table: str | None) -> StoreProposal:
    """Return the first layout of a framework that the store has. It only reads.

    Raises:
        SetupError: it has none of them.
    """
    # A journal of bridge's own layout is created from its configuration, not the other way round.
    layouts = [layout for layout in backend.layouts if layout != "bridge"]
    problems: list[str] = []
    for layout in layouts:
        keys = {"layout": layout} | ({"table": table} if table else {})
        config = validated(settings.document({"url": settings.url, **keys}))
        installer = open_installer(config, JOURNAL)
        try:
            installer.plan(None)
        except BridgeError as e:
            if e.code != "journal-unfit":
                raise
            problems.append(f"{layout}: {e.what}")
        else:
            return StoreProposal(keys, installer.inspect().findings, set_up_risks(config, JOURNAL))
    raise SetupError(
        "; ".join([f"discover finds no framework's journal in {backend.title}", *problems]),
        "name another table with --table, or write bridge.yaml by hand; for layout bridge, "
        "`bridge init` then creates the journal",
        code="journal-unfit" if layouts else "unsupported",
    )
