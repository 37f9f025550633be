"""Entry point: run a command and turn any exception into a message and an exit code."""

import atexit
import gc
import logging
import os
import signal
import sys
import traceback
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import click

from bridge.cli.group import bridge
from bridge.cli.state import Host
from bridge.errors import BridgeError
from bridge.kafka.client.deadline import restore_waits
from bridge.redact import redact

__all__ = ["main", "run"]

EXIT_INTERNAL: Final = 70
EXIT_INTERRUPTED: Final = 130  # 128 + SIGINT, as a shell reports it
EXIT_BROKEN_PIPE: Final = 141  # 128 + SIGPIPE: the reader of stdout has exited

_YOUNG_OBJECTS: Final = 20_000
_KAFKA_CLIENTS: Final = (
    "bridge.kafka.client.lifecycle"  # slow to import, so used only if already loaded
)


def main(host: Host | None = None) -> None:
    """Run the command line of this process and exit."""
    # A short command would spend much of its time in garbage collection: while it imports modules,
    # and again at exit.
    gc.set_threshold(_YOUNG_OBJECTS)
    if os.getpid() == 1:  # in a container, where a signal without a handler is ignored
        signal.signal(signal.SIGTERM, lambda number, _frame: os._exit(128 + number))
    code = EXIT_INTERNAL
    atexit.register(lambda: _exit_before_openssl(code))  # registered first, so it runs last
    code = run(sys.argv[1:], host)
    if clients := sys.modules.get(_KAFKA_CLIENTS):
        clients.free_clients()
    gc.freeze()
    sys.exit(code)


def _exit_before_openssl(code: int) -> None:
    """Skip the exit handlers of C libraries if a Kafka client's threads still use OpenSSL."""
    if (clients := sys.modules.get(_KAFKA_CLIENTS)) and clients.has_live_clients():
        with suppress(OSError):
            sys.stdout.flush()
        os._exit(code)


def run(arguments: Sequence[str], host: Host | None = None) -> int:
    """Run a command and return its exit code. Errors go to stderr, with secrets masked."""
    try:
        outcome = bridge.main(list(arguments), prog_name="bridge", standalone_mode=False, obj=host)
        sys.stdout.flush()
    except BridgeError as error:
        _print_error(f"bridge: {error}\n  error code: {error.code}")
        _print_traceback()
        return error.exit_code
    except click.ClickException as error:
        _print_error(_usage_text(error))
        return error.exit_code
    except KeyboardInterrupt, click.Abort:
        _print_error("bridge: interrupted")
        return EXIT_INTERRUPTED
    except BrokenPipeError:
        # Python flushes stdout once more at exit; that must not fail again.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return EXIT_BROKEN_PIPE
    except Exception as error:  # noqa: BLE001 - the outermost frame: nothing may pass unreported
        _print_error(f"bridge: internal error: {type(error).__name__}: {error}")
        if not _print_traceback():
            _print_error("  → run with --log-level debug for the traceback, and report it")
        return EXIT_INTERNAL
    finally:
        restore_waits()
    return outcome if isinstance(outcome, int) else 0


def _usage_text(error: click.ClickException) -> str:
    if isinstance(error, click.exceptions.NoArgsIsHelpError):
        return error.format_message()  # the help text itself
    text = f"bridge: {error.format_message()}"
    context = error.ctx if isinstance(error, click.UsageError) else None
    return text if context is None else f"{text}\n  → see `{context.command_path} --help`"


def _print_traceback() -> bool:
    if not logging.getLogger("bridge").isEnabledFor(logging.DEBUG):
        return False
    _print_error(traceback.format_exc())
    return True


def _print_error(text: str) -> None:
    click.echo(redact(text), err=True)
