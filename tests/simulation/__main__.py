"""``make simulate``; see docs/development/simulation.md."""

import sys

from tests.simulation.running import main

if __name__ == "__main__":
    sys.exit(main())
