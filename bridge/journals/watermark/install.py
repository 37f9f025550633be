"""The step of `bridge init` that all stores without an order share."""

from collections.abc import Iterator
from contextlib import contextmanager

from bridge.errors import BridgeError
from bridge.journals.ports.findings import warning
from bridge.journals.shared.messages import warn_of_risks

__all__ = ["noting_deletions"]


@contextmanager
def noting_deletions(hint: str = "run `bridge init` again as the relay's user") -> Iterator[None]:
    """Tolerate a user that may set up the journal, but may not read data or write the notes."""
    try:
        yield
    except BridgeError as e:
        if e.code != "database-privilege":
            raise
        what = (
            f"the deletions so far were not noted ({e.what}), so events that are deleted before a "
            "relay's first sweep are not reported as lost"
        )
        warn_of_risks([warning(what, hint)])
