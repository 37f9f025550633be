"""The released code as a fixture."""

import pytest

from tests.upgrade.releases import RELEASES, extract


@pytest.fixture(scope="module", params=RELEASES)
def released(request, tmp_path_factory):
    """A folder in which `python -m bridge` is the released code."""
    folder = tmp_path_factory.mktemp("released")
    extract(request.param, folder)
    return folder
