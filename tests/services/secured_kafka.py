"""One Kafka broker that denies by default, with a listener for each way to connect."""

import json
import signal
import threading
import time
import uuid
from base64 import b64encode, urlsafe_b64encode
from contextlib import ExitStack, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from tests.services.certificates import Identity
from tests.services.kafka import KafkaBroker, NodePorts, kafka_properties
from tests.services.kafka_jars import kafka_jars
from tests.services.ports import reserve_port
from tests.services.processes import ProcessRunner, prepare, scratch_folder
from tests.waiting import wait_until

__all__ = ["PASSWORD", "SecuredKafka", "start_secured_kafka", "token_endpoint"]

PASSWORD = "s3cr3t-pw"

_TIMEOUT_S = 30
_LISTENERS = {
    "TLS": "SSL",
    "MTLS": "SSL",
    "SASL": "SASL_SSL",  # PLAIN, SCRAM and OAUTHBEARER
    "CLEARSASL": "SASL_PLAINTEXT",
    "REAUTH": "SASL_PLAINTEXT",  # its sessions last a second
    "MSK": "SASL_SSL",
    "EXPIRED": "SSL",
    "MISNAMED": "SSL",  # advertises an address that its certificate does not list
    "DOTTED": "SSL",  # advertises `localhost.`
    "CLEAROAUTH": "SASL_PLAINTEXT",  # advertises 127.0.0.1, so that a proxy can stand before it
}
_ADVERTISED = {"MISNAMED": "127.0.0.1", "CLEAROAUTH": "127.0.0.1", "DOTTED": "localhost."}
_SECURITY = "org.apache.kafka.common.security"
_PLAIN = f'{_SECURITY}.plain.PlainLoginModule required user_admin="{PASSWORD}";'
_SCRAM = f"{_SECURITY}.scram.ScramLoginModule required;"
_OAUTH = f"{_SECURITY}.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=x;"

_FORMS = (
    b"grant_type=client_credentials&scope=kafka",
    b"grant_type=client_credentials&scope=kafka%20write&audience=shop",
)

_RESOURCE_TYPES = {
    "cluster": ResourceType.BROKER,
    "group": ResourceType.GROUP,
    "topic": ResourceType.TOPIC,
    "transactionalId": ResourceType.TRANSACTIONAL_ID,
}


class SecuredKafka:
    """A running broker. User `admin`, the certificate `client` and anonymous clients may do all.

    Attributes:
        broker: to pause or restart it; its own address is that of the PLAINTEXT listener.
        token_url: an OIDC token endpoint for the client `admin`.
    """

    def __init__(self, broker, ports, folder, ca, token_url):
        self.broker = broker
        self.token_url = token_url
        self.ca = ca
        self.ca_file = str(folder / "ca.pem")
        self.client = Identity("client", ca)
        self.admin = AdminClient({"bootstrap.servers": broker.bootstrap_servers, "log_level": 0})
        self._ports = ports

    def address(self, listener):
        """Return ``host:port`` of a listener."""
        if listener == "PLAINTEXT":
            return self.broker.bootstrap_servers
        return f"localhost:{self._ports[listener]}"

    def scram(self, user, password=PASSWORD, mechanism="SCRAM-SHA-512"):
        """Return the properties for a login at the listener SASL."""
        return {
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": self.ca_file,
            "sasl.mechanism": mechanism,
            "sasl.username": user,
            "sasl.password": password,
        }

    def oidc(self, token_url=None):
        """Return the properties for a login at the listener CLEAROAUTH."""
        return {
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "OAUTHBEARER",
            "sasl.oauthbearer.method": "oidc",
            "sasl.oauthbearer.client.id": "admin",
            "sasl.oauthbearer.client.secret": PASSWORD,
            "sasl.oauthbearer.scope": "kafka",
            "sasl.oauthbearer.token.endpoint.url": token_url or self.token_url,
        }

    def set_password(self, user, password=PASSWORD, mechanism=ScramMechanism.SCRAM_SHA_512):
        """Create or change a SCRAM user."""
        info = ScramCredentialInfo(mechanism, 4096)
        change = UserScramCredentialUpsertion(user, info, password.encode())
        self.admin.alter_user_scram_credentials([change])[user].result(_TIMEOUT_S)
        self._await_metadata()

    def set_acls(self, user, acls):
        """Replace a user's ACLs by a list in Strimzi's format."""
        principal = f"User:{user}"
        for request in self.admin.delete_acls([_acls_of(principal)]).values():
            request.result(_TIMEOUT_S)
        bindings = [
            _binding(principal, acl["resource"], operation)
            for acl in acls
            for operation in acl["operations"]
        ]
        for request in self.admin.create_acls(bindings).values() if bindings else ():
            request.result(_TIMEOUT_S)
        self._await_metadata()

    def acls(self, user):
        """Return a user's ACL bindings."""
        return set(self.admin.describe_acls(_acls_of(f"User:{user}")).result(_TIMEOUT_S))

    def _await_metadata(self):
        """Wait until the broker has applied all earlier changes: it applies them in order."""
        marker = f"marker-{uuid.uuid4().hex}"
        binding = _binding(f"User:{marker}", {"type": "group", "name": marker}, "Describe")
        self.admin.create_acls([binding])[binding].result(_TIMEOUT_S)
        wait_until(lambda: self.acls(marker), _TIMEOUT_S, "the broker applies a change")


def _acls_of(principal):
    pattern, operation, permission = (
        ResourcePatternType.ANY,
        AclOperation.ANY,
        AclPermissionType.ANY,
    )
    return AclBindingFilter(ResourceType.ANY, None, pattern, principal, None, operation, permission)


def _binding(principal, resource, operation):
    prefixed = resource.get("patternType") == "prefix"
    return AclBinding(
        _RESOURCE_TYPES[resource["type"]],
        resource.get("name", "kafka-cluster"),
        ResourcePatternType.PREFIXED if prefixed else ResourcePatternType.LITERAL,
        principal,
        "*",
        AclOperation[operation.replace("Configs", "_Configs").upper()],
        AclPermissionType.ALLOW,
    )


class _TokenEndpoint(BaseHTTPRequestHandler):
    """Issues unsigned JWTs, which the broker's default validator takes; not those of `/early`."""

    def do_POST(self):
        form = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.requests.append(form)
        self.server.responds.wait()
        login = f"Basic {b64encode(f'admin:{PASSWORD}'.encode()).decode()}"
        now = int(time.time())
        claims = {
            "sub": "admin",
            "iat": now + (3000 if self.path == "/early" else -5),
            "exp": now + 3600,
        }
        parts = (json.dumps(part).encode() for part in ({"alg": "none"}, claims))
        token = "".join(urlsafe_b64encode(part).decode().rstrip("=") + "." for part in parts)
        body = json.dumps({"access_token": token, "expires_in": 3600}).encode()
        status = 200
        if self.headers["Authorization"] != login:
            status, body = 401, b'{"error": "invalid_client"}'
        elif form not in _FORMS:
            status, body = 400, b'{"error": "invalid_scope"}'
        with suppress(ConnectionError):  # the client has given up
            self._respond(status, body)

    def _respond(self, status, body):
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        """Keep the tests' output clean."""


@contextmanager
def token_endpoint():
    """Run an endpoint at `url`. It lists its `requests`, and hangs while `responds` is clear."""
    with ThreadingHTTPServer(("127.0.0.1", 0), _TokenEndpoint) as endpoint:
        endpoint.url = f"http://127.0.0.1:{endpoint.server_port}/token"
        endpoint.requests, endpoint.responds = [], threading.Event()
        endpoint.responds.set()
        threading.Thread(target=endpoint.serve_forever, daemon=True).start()
        try:
            yield endpoint
        finally:
            endpoint.responds.set()
            endpoint.shutdown()


@contextmanager
def start_secured_kafka():
    """Start the broker and its token endpoint."""
    with ExitStack() as stack:
        endpoint = stack.enter_context(token_endpoint())
        ports = {}
        for listener in _LISTENERS:
            reserved = reserve_port()
            stack.callback(reserved.release)
            ports[listener] = reserved.number
        folder, node, ca = scratch_folder("kafka"), NodePorts(), Identity("test-ca")
        runner = _runner(folder, _server_properties(folder, node, ports, ca))
        broker = stack.enter_context(KafkaBroker(f"127.0.0.1:{node.client}", [runner], [node]))
        broker.start()
        secured = SecuredKafka(broker, ports, folder, ca, endpoint.url)
        for mechanism in (ScramMechanism.SCRAM_SHA_256, ScramMechanism.SCRAM_SHA_512):
            secured.set_password("admin", mechanism=mechanism)
        yield secured


def _server_properties(folder, node, ports, ca):
    (folder / "ca.pem").write_text(ca.certificate_pem)
    for name, valid_days in (("broker", 30), ("expired", -1)):
        identity = Identity("localhost", ca, valid_days=valid_days)
        (folder / f"{name}.p12").write_bytes(identity.keystore(PASSWORD))
    properties = kafka_properties(1, [node])
    for name, protocol in _LISTENERS.items():
        host = _ADVERTISED.get(name, "localhost")
        properties["listeners"] += f",{name}://127.0.0.1:{ports[name]}"
        properties["advertised.listeners"] += f",{name}://{host}:{ports[name]}"
        properties["listener.security.protocol.map"] += f",{name}:{protocol}"
    return properties | {
        "log.dirs": folder / "data",
        "num.network.threads": 1,
        "broker.session.timeout.ms": 120_000,  # it is paused, and never killed
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS;User:admin;User:CN=client",
        "create.topic.policy.class.name": "SecuredKafkaPlugins$Policy",
        "ssl.keystore.type": "PKCS12",
        "ssl.keystore.location": folder / "broker.p12",
        "ssl.keystore.password": PASSWORD,
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": folder / "ca.pem",
        "listener.name.mtls.ssl.client.auth": "required",
        "listener.name.expired.ssl.keystore.location": folder / "expired.p12",
        "listener.name.sasl.sasl.enabled.mechanisms": (
            "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER"
        ),
        "listener.name.sasl.plain.sasl.jaas.config": _PLAIN,
        "listener.name.sasl.scram-sha-256.sasl.jaas.config": _SCRAM,
        "listener.name.sasl.scram-sha-512.sasl.jaas.config": _SCRAM,
        "listener.name.sasl.oauthbearer.sasl.jaas.config": _OAUTH,
        "listener.name.clearsasl.sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "listener.name.clearsasl.scram-sha-512.sasl.jaas.config": _SCRAM,
        "listener.name.clearoauth.sasl.enabled.mechanisms": "OAUTHBEARER",
        "listener.name.clearoauth.oauthbearer.sasl.jaas.config": _OAUTH,
        "listener.name.reauth.sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "listener.name.reauth.scram-sha-512.sasl.jaas.config": _SCRAM,
        "listener.name.reauth.scram-sha-512.connections.max.reauth.ms": 1_000,
        "listener.name.msk.sasl.enabled.mechanisms": "OAUTHBEARER",
        "listener.name.msk.oauthbearer.sasl.jaas.config": _OAUTH,
        "listener.name.msk.oauthbearer.sasl.server.callback.handler.class": (
            "SecuredKafkaPlugins$MskValidator"
        ),
    }


def _runner(folder, properties):
    config = folder / "server.properties"
    config.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
    class_path = ["-cp", f"{kafka_jars()}/*:{folder}"]
    plugins = str(Path(__file__).with_name("SecuredKafkaPlugins.java"))
    javac = ["java", "-m", "jdk.compiler/com.sun.tools.javac.Main", "-proc:none", "-d", str(folder)]
    clients = next(kafka_jars().glob("kafka-clients-*.jar"))
    prepare([*javac, "-cp", str(clients), plugins], folder, None)
    java = ["java", "-Xms128m", "-Xmx384m", "-XX:+UseSerialGC", *class_path]
    cluster_id = urlsafe_b64encode(uuid.uuid4().bytes).decode().rstrip("=")
    format_ = ["kafka.tools.StorageTool", "format", f"--cluster-id={cluster_id}", "-c", str(config)]
    prepare([*java, *format_], folder, None)
    return ProcessRunner([*java, "kafka.Kafka", str(config)], folder, stop_signal=signal.SIGTERM)
