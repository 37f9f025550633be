"""Contract tests for views of the published heads."""

from abc import ABC, abstractmethod
from collections.abc import Mapping
from contextlib import AbstractContextManager

import pytest

from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.positions import WatermarkPosition
from bridge.core.model.published_head import PublishedHead
from bridge.core.relay.batching import BatchStep, EncodedRow
from bridge.errors import UnavailableError
from bridge.journals.ports.heads import HeadsView
from bridge.records.outbound import OutboundRecord
from bridge.records.published_heads import HeadRecords
from bridge.relay.shard.ports import Publisher
from tests.waiting import wait_until

__all__ = ["HeadsContract", "HeadsSubject"]


class HeadsSubject(ABC):
    """An empty heads topic with two partitions that belong to one shard."""

    @abstractmethod
    def view(self, *, patient: bool = True) -> HeadsView:
        """Return a new view. If the backend has a cache, all views share it.

        Args:
            patient: use a long timeout when waiting for other producers' transactions.
        """

    @abstractmethod
    def publisher(self) -> Publisher:
        """Return a publisher for the shard, not open."""

    @abstractmethod
    def records(self) -> HeadRecords:
        """Return the builder of head records."""

    @abstractmethod
    def open_transaction(self) -> AbstractContextManager[None]:
        """Keep another producer's transaction with a head record open during the block."""

    def commit(self, heads: dict[str, PublishedHead], *, aborted: bool = False) -> None:
        """Publish events that leave the entities at these heads."""
        here = WatermarkPosition()
        steps = [
            BatchStep(
                EncodedRow[OutboundRecord](pid, head.last, head.sort_key(1), (), 0, (), None),
                here,
                None,
            )
            for pid, head in heads.items()
        ]
        publisher = self.publisher()
        assert publisher.open(1_000_000) is None
        assert publisher.begin() is None
        assert publisher.send(self.records().after(steps)) is None
        if not aborted:
            assert publisher.commit(b"cursor") is None
        publisher.close()


class HeadsContract:
    """Subclasses provide the fixture `subject`."""

    def test_heads_are_the_last_committed_values(self, subject: HeadsSubject) -> None:
        view = subject.view()
        view.recall()
        assert view.of(["a", "b"]) == {}
        many = {f"entity-{n}": PublishedHead(n) for n in range(1, 1_300)}
        subject.commit(many | {"a": PublishedHead(1), "ж\ud800": PublishedHead(7)})
        subject.commit({"a": PublishedHead(9, IdRanges(((2, 3), (5, 5))))})
        subject.commit({"a": PublishedHead(10)}, aborted=True)
        view.recall()
        found = view.of(["a", "ж\ud800", "nobody", *many])
        holes = IdRanges(((2, 3), (5, 5)))
        assert found == many | {"a": PublishedHead(9, holes), "ж\ud800": PublishedHead(7)}
        view.close()

    def test_following_reads_visible_heads_without_waiting(self, subject: HeadsSubject) -> None:
        view = subject.view()
        view.recall()
        subject.commit({"a": PublishedHead(1)})

        def followed() -> Mapping[str, PublishedHead]:
            view.follow()
            return view.of(["a"])

        with subject.open_transaction():
            assert wait_until(followed, what="the commit is visible") == {"a": PublishedHead(1)}
            impatient = subject.view(patient=False)
            with pytest.raises(UnavailableError, match="open transaction"):
                impatient.recall()
            impatient.close()
        view.close()
