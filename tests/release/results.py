"""The last result of each part of `make release-check`, and whether it still holds."""

import json
import subprocess

PRODUCT = ("bridge", "schemas", "helm", "Dockerfile", "pyproject.toml", "constraints.txt")
"""A change to one of these outdates all results."""

_TEST_FILES = ":(glob)tests/**/test_*.py"
"""So does adding or removing one of these, which moves other files from part to part."""


class Results:
    """Kept in build/release-check.json of a checkout."""

    def __init__(self, root):
        self._root = root
        self._file = root / "build" / "release-check.json"

    def commit(self):
        """Return the commit that the product's files equal; None if they have been edited."""
        if self._git("status", "--porcelain", "--", *PRODUCT).stdout:
            return None
        return self._git("rev-parse", "--short", "HEAD").stdout.strip()

    def record(self, part, commit, *, passed, minutes):
        result = {"commit": commit, "passed": passed, "minutes": round(minutes)}
        self._file.parent.mkdir(exist_ok=True)
        partial = self._file.with_suffix(".partial")
        partial.write_text(json.dumps({**self._by_part(), part: result}, indent=2))
        partial.replace(self._file)

    def state(self, part):
        """Return ``passed``, ``failed``, ``outdated`` or ``not run``."""
        if (last := self._by_part().get(part)) is None:
            return "not run"
        if not last["passed"]:
            return "failed"
        changes = (["--", *PRODUCT], ["--diff-filter=ADR", "--", _TEST_FILES])
        differs = (self._git("diff", "--quiet", last["commit"], *one).returncode for one in changes)
        return "outdated" if any(differs) else "passed"

    def table(self, parts):
        lines = ["| part | result | commit | minutes |", "|---|---|---|---|"]
        for part in parts:
            last = self._by_part().get(part, {"commit": "", "minutes": ""})
            lines.append(f"| {part} | {self.state(part)} | {last['commit']} | {last['minutes']} |")
        return "\n".join(lines)

    def _by_part(self):
        """Read the file each time: another run may record other parts meanwhile."""
        return json.loads(self._file.read_text()) if self._file.exists() else {}

    def _git(self, *arguments):
        command = ["git", *arguments]
        return subprocess.run(command, cwd=self._root, capture_output=True, text=True, check=False)
