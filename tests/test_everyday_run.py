"""The tests do the same on a developer's machine and under continuous integration."""

import os
import subprocess
import sys
from pathlib import Path

_SHOW = "import hypothesis, tests.conftest; print(hypothesis.settings.default)"


def _settings_of_properties(**variables: str) -> str:
    done = subprocess.run(
        [sys.executable, "-c", _SHOW],
        cwd=Path(__file__).parents[1],
        env={"PATH": os.environ["PATH"], **variables},
        capture_output=True,
        text=True,
        check=True,
    )
    return done.stdout


def test_properties_have_the_same_settings_under_continuous_integration() -> None:
    settings = _settings_of_properties(CI="true")
    assert settings == _settings_of_properties()
    assert "derandomize=False" in settings, "else `--hypothesis-seed` is refused"
