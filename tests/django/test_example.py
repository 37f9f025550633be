"""examples/django_shop runs as its README says."""

import pytest

from tests.docs.test_shop_example import run_readme

_MORE = """
curl -sf http://127.0.0.1:$PORT/customers/ada && echo ' after the reset'
curl -s -o /dev/null -w 'status %{http_code}\\n' -d '{"customer": 1}' http://127.0.0.1:$PORT/orders
python manage.py makemigrations --check
"""


@pytest.mark.extended
def test_the_readme_runs_as_printed(database_url, kafka, app, tmp_path):
    printed, expected = run_readme("django_shop", _MORE, database_url, kafka, app, tmp_path)
    assert [line for line in expected.splitlines() if line not in printed] == [], printed
    assert '"orders": 2, "spent_cents": 2490} after the reset' in printed
    assert "status 400" in printed
    assert "Ran 1 test" in printed
    assert "No changes detected" in printed
