"""Measures bridge and Debezium from the outside, with the same code for both."""
