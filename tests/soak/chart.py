"""Draws a soak run as SVG: a panel for each resource, a line for each relay."""

from collections.abc import Iterator, Mapping, Sequence
from itertools import cycle

from tests.soak.usage import Usage

__all__ = ["draw_chart"]

Lines = Mapping[str, Sequence[tuple[float, Usage]]]
"""The samples of each relay, with their times in seconds."""

_HEADINGS = ("Resident memory, MB", "Threads", "File descriptors", "TCP connections")
_COLOURS = ("#1f77d0", "#e07b00", "#2a9d55", "#b04fc4", "#c9372c", "#7d8590")
_LEFT, _TOP, _PLOT_WIDTH, _PLOT_HEIGHT, _PANEL_HEIGHT, _LEGEND_WIDTH = 56, 64, 760, 110, 150, 250
_STYLE = """
text { font: 12px sans-serif; fill: #1f2328 } .head { font-weight: bold } .end { text-anchor: end }
.page { fill: #ffffff } .frame { fill: none; stroke: #9aa3ad } .outage { stroke: #9aa3ad44 }
polyline { fill: none; stroke-width: 1.3 }
@media (prefers-color-scheme: dark) { text { fill: #e6edf3 } .page { fill: #0d1117 } }
"""


def draw_chart(lines: Lines, outages_s: Sequence[float]) -> str:
    """Return the chart. Each panel starts at zero, and a grey line marks each outage."""
    width, height = _LEFT + _PLOT_WIDTH + 24, _TOP + len(_HEADINGS) * _PANEL_HEIGHT - 10
    end_s = max([1.0, *outages_s, *(at_s for line in lines.values() for at_s, _ in line)])
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}"'
        f' viewBox="0 0 {width} {height}" role="img">',
        "<title>The resources of relays during outages</title>",
        f"<style>{_STYLE}</style>",
        f'<rect class="page" width="{width}" height="{height}" rx="6"/>',
    ]
    for number, (name, colour) in enumerate(zip(lines, cycle(_COLOURS))):
        x, y = _LEFT + number % 3 * _LEGEND_WIDTH, 12 + number // 3 * 16
        parts += [f'<rect x="{x}" y="{y}" width="14" height="4" fill="{colour}"/>']
        parts += [_text(x + 20, y + 6, name)]
    for resource in range(len(_HEADINGS)):
        parts += _panel(resource, lines, outages_s, end_s)
    duration = f"{len(outages_s)} outages in {end_s / 60:.1f} min"
    return "\n".join([*parts, _text(_LEFT + _PLOT_WIDTH, height - 12, duration, "end"), "</svg>\n"])


def _panel(resource: int, lines: Lines, outages_s: Sequence[float], end_s: float) -> Iterator[str]:
    top = _TOP + resource * _PANEL_HEIGHT
    bottom = top + _PLOT_HEIGHT
    most = round(1.1 * max([1, *(one[resource] for line in lines.values() for _, one in line)]))

    def x(at_s: float) -> str:
        return f"{_LEFT + _PLOT_WIDTH * at_s / end_s:.1f}"

    yield _text(_LEFT, top - 8, _HEADINGS[resource], "head")
    yield _text(_LEFT - 6, top + 10, str(most), "end")
    yield _text(_LEFT - 6, bottom, "0", "end")
    size = f'width="{_PLOT_WIDTH}" height="{_PLOT_HEIGHT}"'
    yield f'<rect class="frame" x="{_LEFT}" y="{top}" {size}/>'
    for at_s in outages_s:
        yield f'<line class="outage" x1="{x(at_s)}" x2="{x(at_s)}" y1="{top}" y2="{bottom}"/>'
    for line, colour in zip(lines.values(), cycle(_COLOURS)):
        points = (f"{x(at)},{bottom - _PLOT_HEIGHT * one[resource] / most:.1f}" for at, one in line)
        yield f'<polyline stroke="{colour}" points="{" ".join(points)}"/>'


def _text(x: int, y: int, content: str, style: str = "") -> str:
    attribute = f' class="{style}"' if style else ""
    return f'<text{attribute} x="{x}" y="{y}">{content}</text>'
