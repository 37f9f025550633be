"""Tests of connections to databases."""
