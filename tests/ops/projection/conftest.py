"""A journal with a relay, and a read model that lists what its handler is given."""

from collections.abc import Iterator

import pytest

from tests.ops.projection.site import Site
from tests.ops.shop import Shop


@pytest.fixture
def site(bare_shop: Shop, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    """Configured for layout `bridge` in PostgreSQL, with nothing installed."""
    with Site(bare_shop, monkeypatch) as site:
        yield site
