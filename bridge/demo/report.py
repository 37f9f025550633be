"""The text and JSON output of the demo."""

from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from typing import Any

from bridge.admin.text import columns
from bridge.core.plurals import count_of
from bridge.demo.counts import DeliveryCounts
from bridge.demo.result import DemoProgress, DemoResult, ReaderResult, sums
from bridge.demo.run import DemoOptions
from bridge.demo.scenario import ACCOUNTS, WRITERS
from bridge.demo.timestamp_reader import MissedEvent

__all__ = ["introduction", "progress_text", "report_json", "report_text"]

_CURSOR = "(timestamp, persistence_id, sequence_nr) > cursor"


def introduction(options: DemoOptions) -> str:
    """Describe the scenario before it runs."""
    return "\n".join(
        [
            f"{WRITERS} writers append deposits on {ACCOUNTS} accounts to a journal of layout "
            f"actor-ts in {_database(options)}.",
            _skew(options),
            "Meanwhile two readers compute the balances:",
            f"  the usual way  polls WHERE {_CURSOR}",
            f"  bridge         relay → topic in {_cluster(options)} → projection",
            "",
        ]
    )


def progress_text(progress: DemoProgress) -> str:
    """Format the progress line."""
    return (
        f"{progress.seconds:5.1f} s  appended {progress.appended:>6,}  "
        f"usual way {progress.usual:>6,}, skipped {progress.skipped:>5,}  "
        f"bridge {progress.applied:>6,}"
    )


def report_text(options: DemoOptions, result: DemoResult) -> str:
    """Format the final tables and verdict."""
    parts = [
        f"{count_of(result.appended, 'event')} appended in {result.seconds:.1f} s",
        "",
        *_table(
            ("", "delivered", "lost", "duplicated", "out of order"),
            [("the usual way", *_counts(result.usual)), ("bridge", *_counts(result.bridge))],
        ),
        "",
        *_table(
            ("read model", "accounts", "deposits", "sum", "accounts wrong"),
            [
                ("from the journal", *_cells(sums(result.truth)), ""),
                ("the usual way", *_cells(result.read_model_of(result.usual))),
                ("bridge's projection", *_cells(result.read_model_of(result.bridge))),
            ],
        ),
        "",
        *_lines_about_loss(options, result),
        *_verdict(result),
        *_caveat(options),
    ]
    return "\n".join(parts)


def report_json(options: DemoOptions, result: DemoResult) -> dict[str, Any]:
    """Return the result as JSON."""
    mock = options.kafka is None
    return {
        **result.as_dict(),
        "fair": options.fair,
        "journal": _database(options),
        "broker": "librdkafka test cluster" if mock else options.kafka,
        "volatile_and_unfenced": mock,
    }


def _database(options: DemoOptions) -> str:
    scheme = (options.journal or "sqlite").partition(":")[0]
    return "SQLite" if scheme.startswith("sqlite") else "PostgreSQL"


def _cluster(options: DemoOptions) -> str:
    return "librdkafka's test cluster" if options.kafka is None else f"Kafka at {options.kafka}"


def _skew(options: DemoOptions) -> str:
    if options.fair:
        return (
            "--fair: each takes its timestamp while other writers are locked out, so\n"
            "timestamps are in commit order."
        )
    return (
        "Each takes its timestamp, works for 2 to 10 ms (one time in 25 for 150 to 300 ms),\n"
        "and then commits."
    )


def _table(heading: Sequence[str], rows: Iterable[Sequence[str]]) -> list[str]:
    return [f"  {line}" for line in columns([heading, *rows], right=range(1, len(heading)))]


def _counts(side: ReaderResult) -> list[str]:
    found: DeliveryCounts = side.counts
    numbers = (found.delivered, found.lost, found.duplicated, found.inverted)
    return [f"{number:,}" for number in numbers]


def _cells(numbers: Mapping[str, int]) -> list[str]:
    return [f"{number:,}" for number in numbers.values()]


def _lines_about_loss(options: DemoOptions, result: DemoResult) -> list[str]:
    lost = result.usual.counts.lost
    share = 100 * lost / max(1, result.appended)
    if lost == 0:
        why = " under --fair" if options.fair else ""
        return [f"The usual way has lost nothing this time{why}.", ""]
    text = f"The usual way has lost {count_of(lost, 'event')} ({share:.2g} %)."
    if options.fair:
        # The cursor breaks ties by persistence id, not by commit order.
        return [text, "Even so, events of one millisecond may be committed in another order.", ""]
    return [text, *_example(result.example), ""]


def _example(missed: MissedEvent | None) -> list[str]:
    if missed is None:
        return []
    pid, number = missed.event.key
    late_ms = missed.event.committed_ms - missed.event.timestamp_ms
    return [
        f"One of them is {pid}/{number}: its time is {_clock(missed.event.timestamp_ms)}, its "
        f"commit was {late_ms} ms later.",
        f"By then the cursor was at {_clock(missed.cursor_ms)}, so no poll ever finds it. There "
        "is no error.",
    ]


def _clock(ms: int) -> str:
    return datetime.fromtimestamp(ms / 1000).strftime("%H:%M:%S.%f")[:-3]


def _verdict(result: DemoResult) -> list[str]:
    if result.clean:
        return [
            "bridge has delivered every event once and in order. `bridge verify` agrees, and the",
            "projection's read model matches the journal.",
            "",
        ]
    unexpected = result.bridge.counts.unexpected
    verified = "agrees" if result.verified else "has found differences"
    events = count_of(unexpected, "event is", "events are")
    return [
        f"BRIDGE VIOLATED ITS GUARANTEE. `bridge verify` {verified}; {events}",
        "in the read model and not in the journal. Please report this with the output above.",
        "",
    ]


def _caveat(options: DemoOptions) -> list[str]:
    if options.kafka is None:
        return [
            "The broker was librdkafka's built-in test cluster, inside this process: volatile, and",
            "without fencing. It shows the path; the guarantees need real brokers:",
            "  bridge demo --journal postgresql://user@host/database --kafka host:9092",
        ]
    return [f"The objects created on the servers, named {options.run}, have been removed."]
