"""Tests of `bridge cut-over`."""
