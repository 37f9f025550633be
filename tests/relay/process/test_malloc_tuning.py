"""The allocator's setting, in a process of its own."""

import platform
import subprocess
import sys

import pytest

# Prints how many of 1,000 freed blocks are in fastbins: `smblks`, the third field of `mallinfo`.
_COUNT_FASTBIN_BLOCKS = """
import ctypes, platform
from bridge.relay.process.memory_tuning import tune_relay

class Info(ctypes.Structure):
    _fields_ = [("fields", ctypes.c_int * 10)]

libc = ctypes.CDLL(None)
libc.malloc.restype, libc.free.argtypes, libc.mallinfo.restype = (
    ctypes.c_void_p, [ctypes.c_void_p], Info
)
{before}
tune_relay()
blocks = [libc.malloc(40) for _ in range(1000)]  # freeing the list could merge the fastbins
for block in blocks:
    libc.free(block)
print(libc.mallinfo().fields[2])
"""

pytestmark = pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="needs glibc")


def _fastbin_blocks(before=""):
    script = _COUNT_FASTBIN_BLOCKS.format(before=before)
    return int(subprocess.check_output([sys.executable, "-c", script]))


def test_freed_blocks_do_not_wait_in_fastbins():
    assert _fastbin_blocks() == 0


def test_another_c_library_is_left_alone():
    assert _fastbin_blocks("platform.libc_ver = lambda: ('musl', '1')") > 0
