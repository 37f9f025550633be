"""Tracing, turned on for one test."""

import pytest

from tests.tracing.recording import recorded_spans


@pytest.fixture
def spans():
    with recorded_spans() as recorded:
        yield recorded
