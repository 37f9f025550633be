"""Record bridge's spans with the real SDK, in memory."""

from contextlib import contextmanager

from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from bridge.opentelemetry import BridgeInstrumentor

TRACEPARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"


def traceparent(context):
    return f"00-{context.trace_id:032x}-{context.span_id:016x}-{context.trace_flags:02x}"


class Spans:
    def __init__(self):
        self._exporter = InMemorySpanExporter()
        self.provider = TracerProvider(shutdown_on_exit=False)
        self.provider.add_span_processor(SimpleSpanProcessor(self._exporter))
        self.start = self.provider.get_tracer("application").start_as_current_span

    def named(self, prefix):
        return [one for one in self._exporter.get_finished_spans() if one.name.startswith(prefix)]

    def work(self, *_):
        """Open a span, as a handler."""
        with self.start("work"):
            pass

    def ancestors(self, name):
        """Return the names from the root of a span's trace down to the span."""
        by_id = {traceparent(one.context): one for one in self.named("")}
        [span] = self.named(name)
        names = [span.name]
        while span.parent:
            span = by_id[traceparent(span.parent)]
            names.insert(0, span.name)
        return names

    def appended(self):
        """Return the metadata that the only append should have stored."""
        [span] = self.named("append")
        return {"traceparent": traceparent(span.context)}


@contextmanager
def recorded_spans():
    spans = Spans()
    BridgeInstrumentor().instrument(tracer_provider=spans.provider)
    try:
        yield spans
    finally:
        BridgeInstrumentor().uninstrument()
