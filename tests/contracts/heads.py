"""What every view on published heads must do."""

from abc import ABC, abstractmethod
from collections.abc import Mapping
from contextlib import AbstractContextManager

import pytest

from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.positions import WatermarkPosition
from bridge.core.model.published_head import PublishedHead
from bridge.core.relay.batching import BatchStep, EncodedRow
from bridge.envelope.published_heads import HeadRecords
from bridge.envelope.records import OutboundRecord
from bridge.errors import UnavailableError
from bridge.journals.ports.heads import HeadsView
from bridge.relay.shard.ports import Publisher
from tests.waiting import wait_until

__all__ = ["HeadsContract", "HeadsSubject"]


class HeadsSubject(ABC):
    """An empty topic of heads with two partitions, both of one shard."""

    @abstractmethod
    def view(self, *, patient: bool = True) -> HeadsView:
        """A new view; it has a cache if the backend has one, the same for all views.

        Args:
            patient: it waits long for foreign transactions.
        """

    @abstractmethod
    def publisher(self) -> Publisher:
        """A publisher of the shard, not open."""

    @abstractmethod
    def records(self) -> HeadRecords:
        """Makes the records."""

    @abstractmethod
    def open_transaction(self) -> AbstractContextManager[None]:
        """A foreign transaction with a head in it, for the length of the block."""

    def commit(self, heads: dict[str, PublishedHead], *, aborted: bool = False) -> None:
        """Publish events that leave the entities at these heads."""
        here = WatermarkPosition()
        steps = [
            BatchStep(
                EncodedRow[OutboundRecord](pid, head.last, head.place(1), (), 0, (), None),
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
    """Subclasses give the fixture `subject`."""

    def test_heads_are_what_was_committed_last(self, subject: HeadsSubject) -> None:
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

    def test_following_takes_what_is_visible_and_waits_for_nobody(
        self, subject: HeadsSubject
    ) -> None:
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
