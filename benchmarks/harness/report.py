"""Formats results as Markdown tables."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from statistics import median, quantiles
from typing import NamedTuple

from benchmarks.harness.sides import CLEANING, DEBEZIUM, OTHER

__all__ = [
    "DATABASE_COST",
    "FIGURES",
    "OTHER_COST",
    "SPEED",
    "Comparison",
    "checkouts_table",
    "clean_up_table",
    "figures_table",
    "label_of",
    "ratio_with_quartiles",
    "ratio_with_range",
    "ratios_table",
    "table",
    "value_of",
]

SPEED = {
    "rows_per_s": ("rows/s", "{:,.0f}"),
    "cpu_us": ("CPU per row", "{:.1f} µs"),
    "peak_mb": ("memory", "{:,.0f} MB"),
    "p50_ms": ("p50", "{:.1f} ms"),
    "p99_ms": ("p99", "{:.1f} ms"),
}
_LOADS = ("idle", "quiet", "busy")
DATABASE_COST = {
    **{f"{load}_database": (f"database, {load}", "{:.1f} %") for load in _LOADS},
    **{f"{load}_p50_ms": (f"p50, {load}", "{:.1f} ms") for load in _LOADS[1:]},
}
OTHER_COST = {
    f"{load}_{part}": (f"{part}, {load}", "{:.1f} %")
    for part in ("relay", "broker")
    for load in _LOADS
}
FIGURES = SPEED | DATABASE_COST | OTHER_COST
"""Figure → its heading and format."""

_CLEAN_UP_RATIOS = {
    **{n: FIGURES[n][0] for n in ("rows_per_s", "p50_ms", "quiet_p50_ms", "quiet_database")},
    "log_per_event": "database's log, per event",
}
_CHECKOUT_RATIOS = {
    **{name: FIGURES[name][0] for name in (*SPEED, "quiet_database")},
    "deleted_per_s": "deleted rows/s",
}


class Comparison(NamedTuple):
    """The results on one database and one cluster: side → figure → its value in each round."""

    product: str
    brokers: int
    rounds: Mapping[str, Mapping[str, Sequence[float]]]
    variant: str = ""

    @property
    def sides(self) -> Mapping[str, Mapping[str, float]]:
        """Side → figure → median."""
        return {
            side: {name: median(values) for name, values in figures.items()}
            for side, figures in self.rounds.items()
        }

    @property
    def title(self) -> str:
        """The database, and how the cluster or the table differs from the usual one."""
        brokers = f", {self.brokers} brokers" if self.brokers > 1 else ""
        return self.product + brokers + (self.variant and f", {self.variant}")


def table(headings: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a Markdown table."""
    head, *body = (f"| {' | '.join(cells)} |".replace("  ", " ") for cells in (headings, *rows))
    return "\n".join([head, "|---" * len(headings) + "|", *body])


def ratio_with_quartiles(values: Sequence[float], baseline: Sequence[float]) -> str:
    """Return the median of the rounds' ratios, with their quartiles."""
    ratios = [value / other for value, other in zip(values, baseline, strict=True)]
    low, middle, high = quantiles(ratios, method="inclusive")
    return f"{middle:.2f} ({low:.2f} to {high:.2f})"


def label_of(side: str) -> str:
    """Return a side's name in Markdown."""
    ordering, cleans, _ = side.partition(CLEANING)
    return side if side == DEBEZIUM else f"bridge, `{ordering}`{' with clean-up' * bool(cleans)}"


def value_of(figure: str, value: float) -> str:
    """Return a value with its unit. Rates are rounded to hundreds."""
    return FIGURES[figure][1].format(round(value, -2) if figure == "rows_per_s" else value)


def figures_table(comparisons: Sequence[Comparison], columns: Collection[str] = SPEED) -> str:
    """Return the absolute values of all sides."""
    rows = (
        [comparison.title, label_of(side)]
        + [value_of(name, figures[name]) if name in figures else "" for name in columns]
        for comparison in comparisons
        for side, figures in comparison.sides.items()
        if not figures.keys().isdisjoint(columns)
    )
    return table(["", "", *(FIGURES[name][0] for name in columns)], rows)


def ratios_table(comparisons: Sequence[Comparison], columns: Collection[str] = SPEED) -> str:
    """Return the median and the range of bridge's ratios to Debezium within a round."""
    rows = (
        [comparison.title, label_of(side)]
        + [
            ratio_with_range(figures[name], baseline[name]) if name in figures else ""
            for name in columns
        ]
        for comparison in comparisons
        if (baseline := comparison.rounds.get(DEBEZIUM))
        for side, figures in comparison.rounds.items()
        if side != DEBEZIUM and not figures.keys().isdisjoint(columns)
    )
    return table(["ratio to Debezium", "", *(FIGURES[name][0] for name in columns)], rows)


def checkouts_table(comparisons: Sequence[Comparison]) -> str:
    """Return the median and the range of the ratios to another checkout within a round."""
    rows = (
        [comparison.title, label_of(side)]
        + [ratio_with_range(own[n], other[n]) if n in own else "" for n in _CHECKOUT_RATIOS]
        for comparison in comparisons
        for side, own in comparison.rounds.items()
        if (other := comparison.rounds.get(OTHER + side))
    )
    return table(["ratio to the other checkout", "", *_CHECKOUT_RATIOS.values()], rows)


def clean_up_table(comparisons: Sequence[Comparison]) -> str:
    """Return the cost of each side with a clean-up: in time, and for the database."""
    pairs = [
        (comparison.title, figures, plain)
        for comparison in comparisons
        for side, plain in comparison.rounds.items()
        if (figures := comparison.rounds.get(side + CLEANING))
    ]
    ratios = (
        [title, *(ratio_with_range(own[n], plain[n]) if n in own else "" for n in _CLEAN_UP_RATIOS)]
        for title, own, plain in pairs
    )
    others = ([title, *cells] for title, own, _ in pairs if any(cells := _backlog_cells(own)))
    headings = [
        "after a backlog",
        "deleting, to the rate of publishing",
        "bridge's tables, per kept row",
    ]
    return "\n\n".join(
        [
            table(["ratio to no clean-up", *_CLEAN_UP_RATIOS.values()], ratios),
            table(headings, others),
        ]
    )


def _backlog_cells(figures: Mapping[str, Sequence[float]]) -> tuple[str, str]:
    deleted, sizes = figures.get("deleted_per_s"), figures.get("tables_per_row")
    return (
        ratio_with_range(deleted, figures["rows_per_s"]) if deleted else "",
        f"{median(sizes):.0f} bytes" if sizes else "",
    )


def ratio_with_range(values: Sequence[float], baseline: Sequence[float]) -> str:
    """Return the median of the rounds' ratios, with the lowest and the highest; "" if none."""
    if not all(baseline):  # an idle session may use no CPU time at all
        return ""
    ratios = [value / other for value, other in zip(values, baseline, strict=True)]
    return f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
