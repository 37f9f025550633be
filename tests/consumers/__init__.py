"""The examples in examples/consumers, run on real topics; `make test-consumers`."""
