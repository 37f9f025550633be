"""Trace appends and handlers, by OpenTelemetry's conventions for messaging."""

import os
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any

from opentelemetry import context, propagate, trace
from opentelemetry.instrumentation.instrumentor import BaseInstrumentor
from opentelemetry.instrumentation.utils import suppress_instrumentation

from bridge import __version__, span_hooks

if TYPE_CHECKING:  # `opentelemetry-instrument` imports this module into every process
    from bridge.records.inbound import Event
    from bridge.writer.encoding import EventFields

__all__ = ["BridgeInstrumentor"]

_extract = partial(propagate.extract, context=context.Context())  # without the current span

_GROUP = context.create_key("bridge-consumer-group")
_IS_UNTRACED = context.create_key("bridge-untraced")

_UNSAMPLED = trace.NonRecordingSpan(trace.SpanContext(trace_id=1, span_id=1, is_remote=False))


class BridgeInstrumentor(BaseInstrumentor):
    """`instrument()` starts tracing, optionally with a `tracer_provider`."""

    def instrumentation_dependencies(self) -> Collection[str]:
        """Return no requirement, because the instrumented code is in this package."""
        return ()

    def _instrument(self, **options: Any) -> None:
        tracer = trace.get_tracer(__name__, __version__, options.get("tracer_provider"))
        span_hooks.append = partial(_append_span, tracer)
        span_hooks.process = partial(_process_span, tracer)
        span_hooks.untraced, span_hooks.traced = _untraced, _traced

    def _uninstrument(self, **_: Any) -> None:
        span_hooks.append = span_hooks.process = span_hooks.no_span
        span_hooks.untraced = span_hooks.traced = span_hooks.no_span


class AutoInstrumentor(BridgeInstrumentor):
    """The entry point. It is installed without the extra too, so a variable must enable it."""

    _instance = None  # not the singleton of the base class

    def instrument(self, **options: Any) -> None:
        if os.environ.get("OTEL_PYTHON_BRIDGE_ENABLED", "").lower() == "true":
            BridgeInstrumentor().instrument(**options)


@dataclass
class _CurrentSpan(AbstractContextManager[None]):
    """Ends a span with only the type of an error, whose message may quote a payload."""

    span: trace.Span
    parent: context.Context | None = None
    is_no_failure: Callable[[BaseException], bool] = lambda e: not isinstance(e, Exception)

    def __enter__(self) -> None:
        self._token = context.attach(trace.set_span_in_context(self.span, self.parent))

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        context.detach(self._token)
        if error is not None and not self.is_no_failure(error):
            name = f"{type(error).__module__}.{type(error).__qualname__}"
            self.span.set_attribute("error.type", name.removeprefix("builtins."))
            self.span.set_status(trace.StatusCode.ERROR)
        self.span.end()


@contextmanager
def _attached(attached: context.Context) -> Iterator[None]:
    token = context.attach(attached)
    try:
        yield
    finally:
        context.detach(token)


@contextmanager
def _untraced(group: str | None = None) -> Iterator[None]:
    """Suppress other instrumentations.

    Several of them ignore that request. So the current span is also one that was not sampled, and
    the SDK's default sampler drops its children.
    """
    quiet = trace.set_span_in_context(_UNSAMPLED, context.Context())
    quiet = context.set_value(_GROUP, group, context.set_value(_IS_UNTRACED, True, quiet))
    with _attached(quiet), suppress_instrumentation():
        yield


def _traced() -> AbstractContextManager[None]:
    is_untraced = context.get_value(_IS_UNTRACED)
    return _attached(context.Context()) if is_untraced else span_hooks.no_span()


def _append_span(
    tracer: trace.Tracer, persistence_id: str, events: Sequence[EventFields]
) -> AbstractContextManager[None]:
    """Start a span, and put its context into the events that have none of their own."""
    if not events:
        return span_hooks.no_span()
    attributes = _operation("append", "send") | {"messaging.kafka.message.key": persistence_id}
    if len(events) > 1:
        attributes["messaging.batch.message_count"] = len(events)
    links = [link for event in events for link in _link(_extract(event["metadata"]))]
    span = tracer.start_span("append", None, trace.SpanKind.PRODUCER, attributes, links)
    headers: dict[str, str] = {}
    # Without baggage: any client can send it, and a journal would keep it for ever.
    propagate.inject(headers, trace.set_span_in_context(span, context.Context()))
    for event in events:
        if headers.keys().isdisjoint(event["metadata"]):
            event["metadata"] = event["metadata"] | headers
    return _CurrentSpan(span)


def _process_span(
    tracer: trace.Tracer,
    projection: str,
    argument: Event | list[Event] | None,
    is_no_failure: Callable[[BaseException], bool],
) -> AbstractContextManager[None]:
    """Start a span that links to each event's context.

    It continues a single event's trace, and otherwise starts its own. The current span is never its
    parent: that of a command or a server's start-up would last as long as the worker.
    """
    if argument is None:  # `on_reset`
        return _traced()
    events = argument if isinstance(argument, list) else [argument]
    first, parent = events[0], context.Context()
    attributes = _operation("process", "process") | {
        "messaging.destination.name": first.topic,
        "messaging.destination.partition.id": str(first.partition),
        "bridge.projection": projection,
    }
    if group := context.get_value(_GROUP):
        attributes["messaging.consumer.group.name"] = group
    is_batch = events is argument
    attributes |= {"messaging.batch.message_count": len(events)} if is_batch else _message(first)
    links = [link for event in events for link in _link(_extract(event.metadata), _message(event))]
    if links and len(events) == 1 and not first.replayed:
        parent = _extract(first.metadata)
    if not context.get_value(_IS_UNTRACED):  # a test or a command calls the handler
        links += _link(context.get_current())
    name = f"process {first.topic}"
    span = tracer.start_span(name, parent, trace.SpanKind.CONSUMER, attributes, links)
    return _CurrentSpan(span, parent, is_no_failure)


def _operation(name: str, kind: str) -> dict[str, Any]:
    operation = {"messaging.operation.name": name, "messaging.operation.type": kind}
    return {"messaging.system": "kafka", **operation}


def _message(event: Event) -> dict[str, Any]:
    return {
        "messaging.message.id": f"{event.persistence_id}/{event.sequence_nr}",
        "messaging.kafka.message.key": event.persistence_id,
        "messaging.kafka.offset": event.offset,
    } | ({"messaging.kafka.message.tombstone": True} if event.deleted else {})


def _link(to: context.Context, attributes: Mapping[str, Any] | None = None) -> list[trace.Link]:
    """Return the link to a context's span, if it has a span."""
    span = trace.get_current_span(to).get_span_context()
    return [trace.Link(span, attributes)] if span.is_valid else []
