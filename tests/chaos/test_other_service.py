"""The chaos run separates the other service's records from events, and checks them too."""

import pytest

from tests.chaos.other_service import OtherService, is_foreign
from tests.hostile.events import Record
from tests.integration.stage import rows


def _judge(*values):
    records = [
        Record("tag", 0, offset, b"other", b"other service/" + value, (), 0)
        for offset, value in enumerate(values)
    ]
    assert all(is_foreign(record.value) for record in records)
    OtherService("", ["tag"], 1, []).judge(records)


@pytest.mark.parametrize(
    "value", [rows("a", 1)[0].payload, b"", None], ids=["event", "empty", "null"]
)
def test_every_other_value_is_left_to_the_checker(value):
    assert not is_foreign(value)


def test_plain_and_committed_records_pass():
    _judge(b"plain/1", b"committed/2")


@pytest.mark.parametrize(
    ("values", "problem"),
    [
        ((b"plain/1", b"committed/2", b"committed/2"), "1 foreign records are duplicated"),
        ((b"plain/1", b"committed/2", b"aborted/3"), "'aborted'"),
        ((b"plain/1",), "'committed'"),
    ],
    ids=["copied", "aborted", "absent"],
)
def test_a_copied_aborted_or_absent_record_fails(values, problem):
    with pytest.raises(AssertionError, match=problem):
        _judge(*values)
