"""`make release-check`: runs the parts that have not passed on this code, and prints a table."""

import argparse
import json
import subprocess
import sys
import time

from tests.release.parts import ROOT, parts
from tests.release.results import Results


def check(root, known, chosen=None):
    """Run the chosen parts, or else the open ones; return whether they have passed."""
    results = Results(root)
    if chosen is None:
        chosen = [part for part in known if results.state(part) != "passed"]
    try:
        for part in chosen:
            if (commit := results.commit()) is None:
                sys.exit("commit your changes first: a result is recorded with its commit")
            print(f"==== {part}", flush=True)
            began = time.monotonic()
            code = subprocess.run(["make", *known[part]], cwd=root, check=False).returncode
            results.record(part, commit, passed=code == 0, minutes=(time.monotonic() - began) / 60)
    finally:
        print(results.table(known))
    return all(results.state(part) == "passed" for part in chosen or known)


def main():
    known = parts()
    parser = argparse.ArgumentParser(prog="python -m tests.release", description=__doc__)
    parser.add_argument("parts", nargs="*", help="run these instead; `none` only prints the table")
    parser.add_argument("--list", action="store_true", help="print the parts' names as JSON")
    options = parser.parse_args()
    named = [part for part in options.parts if part != "none"]
    if unknown := [part for part in named if part not in known]:
        parser.error(f"no part is called {unknown[0]}; there are {', '.join(known)}")
    if options.list:
        print(json.dumps(list(known)))
    elif not check(ROOT, known, named if options.parts else None):
        sys.exit(1)


if __name__ == "__main__":
    main()
