"""Decode the binary format of binlog events and their values."""
