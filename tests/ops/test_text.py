"""Columns for a terminal."""

from bridge.admin.text import columns


def test_cells_that_look_like_numbers_stay_as_they_are():
    rows = [("007", "1e3", "x"), ("1.50", 12345, "  indented")]
    assert columns(rows, right=[1]) == ["007     1e3  x", "1.50  12345    indented"]


def test_a_row_is_one_line_without_control_characters():
    assert columns([("a\nb", "\x1b[2J"), ("\x01", "")]) == [r"a\nb  \x1b[2J", r"\x01"]


def test_no_rows_are_no_lines():
    assert columns([], right=[0]) == []
