"""The oracle for the clean-up finds a row that was deleted too early."""

from tests.hostile.events import Record
from tests.integration.deletions import Sample, deleted_early
from tests.integration.stage import rows


def test_a_deleted_row_needs_each_of_its_records_before_the_partitions_ends():
    [event] = rows("a", 1)
    records = [Record(topic, 0, 7, b"a", event.payload, (("ce_id", b"a/1"),)) for topic in "xy"]

    def early(number, end_of_y):
        return deleted_early(records, [Sample({"a": number}, {("x", 0): 8, ("y", 0): end_of_y})])

    assert (early(1, 8), early(1, 7), early(2, 8)) == ([], ["a/1"], ["a/2"])
