"""Wait for input on a log's connection."""

from selectors import EVENT_READ, DefaultSelector

__all__ = ["is_readable"]


def is_readable(descriptor: int, timeout_s: float, wakeup: int | None = None) -> bool:
    """Wait for input; return False if the time is up, or if `wakeup` is readable."""
    with DefaultSelector() as selector:  # `select` fails for descriptors above 1,023
        selector.register(descriptor, EVENT_READ)
        if wakeup is not None:
            selector.register(wakeup, EVENT_READ)
        return [key.fd for key, _ in selector.select(timeout_s)] == [descriptor]
