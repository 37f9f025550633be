"""A setting of glibc's memory allocator, for a process that only runs a relay.

https://man7.org/linux/man-pages/man3/mallopt.3.html
"""

import ctypes
import platform

__all__ = ["disable_fastbins"]

_M_MXFAST = 1
"""The parameter of ``mallopt`` for the largest block that goes into a fastbin."""


def disable_fastbins() -> None:
    """Have glibc merge small blocks when they are freed; do nothing with another C library.

    The Kafka client allocates a block for each header, and frees it without the interpreter lock.
    With fastbins, the next large allocation merges all those blocks, and usually holds that lock.
    """
    if platform.libc_ver()[0] == "glibc":
        ctypes.CDLL(None).mallopt(_M_MXFAST, 0)
