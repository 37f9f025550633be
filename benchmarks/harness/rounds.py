"""Repeats measurements in alternating order, and takes medians."""

import sys
import time
from collections.abc import Callable, Mapping, Sequence
from statistics import median

__all__ = ["alternate", "each_round", "logged", "medians", "rotated"]


def alternate[Figures: tuple[float, ...]](
    measurements: Mapping[str, Callable[[], Figures]], rounds: int
) -> dict[str, Figures]:
    """Return the medians of `each_round`."""
    return {name: medians(found) for name, found in each_round(measurements, rounds).items()}


def each_round[Figures: tuple[float, ...]](
    measurements: Mapping[str, Callable[[], Figures]], rounds: int
) -> dict[str, list[Figures]]:
    """Run each measurement once per round, each round starting with the next."""
    names = list(measurements)
    results: dict[str, list[Figures]] = {name: [] for name in names}
    for number in range(rounds):
        for name in rotated(names, number):
            results[name].append(logged(f"round {number + 1}, {name}", measurements[name]))
    return results


def rotated(names: Sequence[str], number: int) -> list[str]:
    """Return the order of the round with this number."""
    shift = number % len(names)
    return [*names[shift:], *names[:shift]]


def medians[Figures: tuple[float, ...]](results: Sequence[Figures]) -> Figures:
    """Return the median of each field."""
    return type(results[0])(*map(median, zip(*results, strict=True)))


def logged[Figures: tuple[float, ...]](label: str, measure: Callable[[], Figures]) -> Figures:
    """Run a measurement, and print its figures to standard error."""
    began = time.monotonic()
    figures = measure()
    fields = ", ".join(f"{name} {value:,.1f}" for name, value in figures._asdict().items())
    print(f"{label}: {fields} ({time.monotonic() - began:.0f} s)", file=sys.stderr, flush=True)
    return figures
