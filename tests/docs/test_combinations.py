"""The manual lists exactly the combinations that the configuration accepts."""

from tests.docs.combinations import PAGE, current_page


def test_the_table_of_combinations_is_current():
    hint = "run `python -m tests.docs.combinations`"
    assert PAGE.read_text(encoding="utf-8") == current_page(), hint
