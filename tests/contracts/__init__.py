"""One contract suite per port, which every backend must pass. Differences are declared, not
skipped.
"""

import pytest

pytest.register_assert_rewrite(
    "tests.contracts.journal",
    "tests.contracts.journal_backfill",
    "tests.contracts.journal_subject",
    "tests.contracts.offset_store",
    "tests.contracts.publisher",
    "tests.contracts.store_control",
)
