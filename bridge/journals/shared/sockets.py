"""Wait for input on a log's connection."""

import selectors

__all__ = ["is_readable"]

_Selector = getattr(selectors, "PollSelector", selectors.DefaultSelector)
"""`select` fails for descriptors above 1,023, and `epoll` takes more system calls."""


def is_readable(descriptor: int, timeout_s: float, wakeup: int | None = None) -> bool:
    """Wait for input; return False if the time is up, or if `wakeup` is readable."""
    with _Selector() as selector:
        selector.register(descriptor, selectors.EVENT_READ)
        if wakeup is not None:
            selector.register(wakeup, selectors.EVENT_READ)
        return [key.fd for key, _ in selector.select(timeout_s)] == [descriptor]
