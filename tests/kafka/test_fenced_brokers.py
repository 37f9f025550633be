"""A cluster that has fenced all its brokers lists none, as it does after a long freeze."""

import socketserver
import struct
import subprocess
import sys
import threading
from itertools import count

_API_VERSIONS, _METADATA = 18, 3
_UNKNOWN_TOPIC = 3
_NONE = struct.pack(">i", 0)
_DIAGNOSE = """
import sys
from bridge.kafka.client.diagnosis import diagnose
from bridge.kafka.client.settings import KafkaSettings
print(diagnose(KafkaSettings(sys.argv[1], {})))
"""


class _FencedBroker(socketserver.StreamRequestHandler):
    """Speaks version 4 of Metadata and knows no topic. Only its first response lists a broker."""

    def handle(self):
        while size := self.rfile.read(4):
            request = self.rfile.read(int.from_bytes(size))
            api, _, correlation_id, id_length = struct.unpack_from(">hhih", request)
            body = (
                _versions() if api == _API_VERSIONS else self._metadata(request[10 + id_length :])
            )
            self.wfile.write(struct.pack(">ii", len(body) + 4, correlation_id) + body)

    def _metadata(self, request):
        itself = struct.pack(">iih9sih", 1, 1, 9, b"127.0.0.1", self.server.server_address[1], -1)
        brokers = _NONE if next(self.server.responses) else itself
        cluster = struct.pack(">i", 0) + brokers + struct.pack(">h1si", 1, b"c", 1)
        if struct.unpack_from(">i", request)[0] < 1:
            return cluster + _NONE
        name = request[4:-1]
        return cluster + struct.pack(">ih", 1, _UNKNOWN_TOPIC) + name + b"\0" + _NONE


def _versions():
    offered = struct.pack(">hhhb", _API_VERSIONS, 0, 3, 0) + struct.pack(
        ">hhhb", _METADATA, 0, 4, 0
    )
    return struct.pack(">hb", 0, 3) + offered + struct.pack(">ib", 0, 0)


def test_a_diagnosis_does_not_abort_the_process():
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), _FencedBroker) as server:
        server.responses = count()
        threading.Thread(target=server.serve_forever).start()
        try:
            command = [sys.executable, "-c", _DIAGNOSE, f"127.0.0.1:{server.server_address[1]}"]
            done = subprocess.run(command, capture_output=True, text=True, check=False)
        finally:
            server.shutdown()
    assert (done.returncode, done.stdout) == (0, "None\n"), done.stderr
