"""Test an application's handlers and writes on a real database, without a broker."""

from bridge.testing.journal import create_journal
from bridge.testing.tester import AsyncProjectionTester, ProjectionTester, make_events

__all__ = ["AsyncProjectionTester", "ProjectionTester", "create_journal", "make_events"]
