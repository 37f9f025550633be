"""Draws the results as an SVG bar chart: a row for each side, a column for each figure."""

from collections.abc import Iterator, Sequence

from benchmarks.harness.report import Comparison, value_of
from benchmarks.harness.sides import DEBEZIUM

__all__ = ["draw_chart"]

_COLUMNS = {
    "rows_per_s": ("Drain, rows/s", "higher is better"),
    "cpu_us": ("CPU per row", "lower is better"),
    "quiet_database": ("Database CPU", "of a core, at 20 events/s"),
    "peak_mb": ("Peak memory", "lower is better"),
    "p99_ms": ("Latency, p99", "at 1,000 rows/s"),
}
_MARGIN, _LABEL_WIDTH, _COLUMN_WIDTH, _BAR_WIDTH, _ROW_HEIGHT = 16, 175, 175, 100, 22
_HEAD_HEIGHT = 44
# The chart has a background of its own, because a page's theme can differ from the system's.
_STYLE = """
text { font: 13px sans-serif; fill: #1f2328 }
.head { font-weight: bold } .note { font-size: 11px; fill: #59636e }
.page { fill: #ffffff } .bridge { fill: #1f77d0 } .debezium { fill: #9aa3ad }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3 } .note { fill: #9aa3ad } .page { fill: #0d1117 }
}
"""


def draw_chart(comparisons: Sequence[Comparison]) -> str:
    """Return the chart of the plain outbox table on one broker. A column has one scale."""
    drawn = [c for c in comparisons if c.brokers == 1 and not c.variant]
    width = 2 * _MARGIN + _LABEL_WIDTH + len(_COLUMNS) * _COLUMN_WIDTH
    height = _HEAD_HEIGHT + _MARGIN + _ROW_HEIGHT * sum(1 + len(c.sides) for c in drawn)
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}"'
        f' viewBox="0 0 {width} {height}" role="img">',
        "<title>bridge beside Debezium, on a plain outbox table</title>",
        f"<style>{_STYLE}</style>",
        f'<rect class="page" width="{width}" height="{height}" rx="6"/>',
        _text(_MARGIN, _MARGIN + 10, "Plain outbox table", "head"),
    ]
    rows = list(_rows(drawn))
    for y, label, figures in rows:
        lines.append(_text(_MARGIN, y, label, "" if figures else "head"))
    for number, (figure, (heading, note)) in enumerate(_COLUMNS.items()):
        x = _MARGIN + _LABEL_WIDTH + number * _COLUMN_WIDTH
        lines += [_text(x, _MARGIN + 10, heading, "head"), _text(x, _MARGIN + 25, note, "note")]
        bars = [(y, label, figures[figure]) for y, label, figures in rows if figure in figures]
        for y, label, value in bars:
            length = round(_BAR_WIDTH * value / max(bar[2] for bar in bars))
            style = "debezium" if label == DEBEZIUM else "bridge"
            lines += [
                f'<rect class="{style}" x="{x}" y="{y - 12}" width="{length}" height="15"/>',
                _text(x + length + 5, y, value_of(figure, value)),
            ]
    return "\n".join([*lines, "</svg>\n"])


def _rows(comparisons: Sequence[Comparison]) -> Iterator[tuple[int, str, dict[str, float]]]:
    """Yield each row's baseline, label and figures; a database's heading has no figures."""
    y = _HEAD_HEIGHT
    for comparison in comparisons:
        y += _ROW_HEIGHT
        yield y, comparison.title, {}
        for side, figures in comparison.sides.items():
            y += _ROW_HEIGHT
            yield y, side if side == DEBEZIUM else f"bridge, {side}", dict(figures)


def _text(x: int, y: int, content: str, style: str = "") -> str:
    attribute = f' class="{style}"' if style else ""
    return f'<text{attribute} x="{x}" y="{y}">{content}</text>'
