"""Secrets come from files and variables, and never reach any output."""

from urllib.parse import parse_qs, unquote, urlsplit

import pytest

from bridge.cli.entry_point import run
from bridge.config import as_text, shown_values
from bridge.errors import ConfigError
from tests.config.build import SOUND, load_text

URL = "url: postgresql://bridge@localhost/shop"
LOGIN = "security.protocol: sasl_ssl, sasl.mechanism: PLAIN"
AWKWARD = "p@ss:w/o?r#d%41 &+'\"\n: {x}, ${OTHER} ü"


def with_kafka(*lines):
    return SOUND.replace("kafka:\n", "kafka:\n" + "".join(f"  {line}\n" for line in lines))


@pytest.mark.parametrize("ending", ["", "\n", "\r\n"])
def test_property_files_are_read_and_always_masked(tmp_path, ending):
    (tmp_path / "user").write_text(f"alice{ending}", newline="")
    (tmp_path / "password").write_text(f" s3cr3t {ending}", newline="")
    text = with_kafka(
        f"properties: {{{LOGIN}}}", f"property_files: {{sasl.username: {tmp_path}/user}}"
    )
    variable = {"BRIDGE_KAFKA__PROPERTY_FILES__SASL_PASSWORD": f"{tmp_path}/password"}
    config = load_text(tmp_path, text, variable)
    assert config.kafka.properties["sasl.username"] == "alice"
    assert config.kafka.properties["sasl.password"] == " s3cr3t "
    output = as_text(shown_values(config)) + repr(config)
    assert f"{tmp_path}/password" in output
    assert "alice" not in output
    assert "s3cr3t" not in output


@pytest.mark.parametrize(
    ("name", "content", "message"),
    [
        ("client.id", b"x", "is also set in kafka.properties"),
        ("acks", b"1", "may not be set"),
        ("sasl.pasword", b"x", "did you mean sasl.password?"),
        ("socket.timeout.ms", b"x", "does not accept"),
        ("ssl.ca.location", b"x", "takes a path"),
        ("sasl.password", b"\n", "is empty"),
        ("sasl.password", b"\xff", "not UTF-8"),
        ("sasl.password", b"a\0b", "not UTF-8"),
        ("sasl.password", None, "No such file or directory (the path exists up to /"),
    ],
)
def test_property_files_are_checked(tmp_path, name, content, message):
    if content is not None:
        (tmp_path / "value").write_bytes(content)
    text = with_kafka("properties: {client.id: c}", f"property_files: {{{name}: {tmp_path}/value}}")
    with pytest.raises(ConfigError) as caught:
        load_text(tmp_path, text)
    assert f"kafka.property_files.{name} (bridge.yaml line 4): " in str(caught.value)
    assert message in str(caught.value)


@pytest.mark.parametrize("value", [AWKWARD, "007", "1e3", "null", "[a]", "x\nrelay: {shards: 2}"])
def test_a_variable_stays_one_string(tmp_path, value):
    text = with_kafka("properties:", "  client.id: ${ID}")
    config = load_text(tmp_path, text, {"ID": f"{value}\n"})
    assert config.kafka.properties == {"client.id": value}
    assert config.origins["kafka", "properties", "client.id"] == "bridge.yaml line 4, variable ID"


def test_the_key_decides_the_type_of_a_variable(tmp_path):
    text = SOUND + "    table: ${N}\n    durability: {standbys: '${N}'}\nservice:\n  port: 80${N}\n"
    config = load_text(tmp_path, text, {"N": "2"})
    journal = config.journals["orders"]
    assert (journal.table, journal.standbys, config.service.port) == ("2", 2, 802)


@pytest.mark.parametrize("credentials", ["${USER}:${PW}", "${BOTH}"])
def test_variables_are_encoded_for_their_position_in_a_url(tmp_path, credentials):
    url = f"url: postgresql://{credentials}@${{HOST}}/shop?sslpassword=${{PW}}&${{OPTIONS}}"
    environ = {"USER": "a@b", "PW": AWKWARD, "HOST": "h:1", "OPTIONS": "a=1&b=2"}
    config = load_text(tmp_path, SOUND.replace(URL, url), environ | {"BOTH": f"a@b:{AWKWARD}"})
    parts = urlsplit(config.journals["orders"].read_url())
    assert (unquote(parts.username), unquote(parts.password), parts.port) == ("a@b", AWKWARD, 1)
    assert parse_qs(parts.query) == {"sslpassword": [AWKWARD], "a": ["1"], "b": ["2"]}


@pytest.mark.parametrize("name", ["DATABASE_URL", "BRIDGE_DB", "BRIDGE_JOURNALS__ORDERS__URL"])
def test_a_whole_url_in_a_variable_only_loses_its_newline(tmp_path, name):
    url = "postgresql://u:p%40@h/db?sslmode=require"
    config = load_text(tmp_path, SOUND.replace(URL, f"url: ${{{name}}}"), {name: f"{url}\r\n"})
    assert config.journals["orders"].read_url() == url


def test_only_references_are_expanded(tmp_path):
    text = with_kafka("properties:", "  client.id: $${A} $A $$ ${A}  # ${UNSET}")
    assert load_text(tmp_path, text, {"A": "a"}).kafka.properties == {"client.id": "${A} $A $$ a"}


@pytest.mark.parametrize(
    ("written", "message"),
    [
        ("url: ${DB}", "journals.orders.url (bridge.yaml line 6): environment variable DB is not"),
        ("url: ${DB:-x}", "expected ${NAME}"),
        ("url: ${DB", "write $${ for a literal ${"),
        ("columns: {id: ${ID}}", "put a value with ${NAME} in quotes"),
    ],
)
def test_a_bad_reference_is_one_problem(tmp_path, written, message):
    with pytest.raises(ConfigError, match=r"^configuration: ") as caught:
        load_text(tmp_path, SOUND.replace(URL, written))
    assert message in str(caught.value)


def test_an_overridden_value_does_not_need_its_variable(tmp_path):
    override = {"BRIDGE_JOURNALS__ORDERS__URL": "sqlite:///f"}
    config = load_text(tmp_path, SOUND.replace(URL, "url: ${UNSET}"), override)
    assert config.journals["orders"].read_url() == "sqlite:///f"


MISPLACED = [
    SOUND.replace(URL, "url_file: postgresql://u:S3cr3t@h/db"),
    SOUND.replace(URL, "url_file: S3cr3t"),
    SOUND.replace(URL, "url_file: /S3cr3t/x"),
    SOUND.replace(URL, "url: host=h password=S3cr3t"),
    SOUND.replace(URL, "url: postgresql://h/db?password=S3cr3t"),
    SOUND.replace(URL, "url: jdbc:postgresql://h/db?password=S3cr3t"),
    SOUND.replace(URL, "url: mssql+pyodbc:///?odbc_connect=PWD%3DS3cr3t").replace(
        "actor-ts", "bridge"
    ),
    SOUND.replace(URL, "postgresql://u:S3cr3t@h/db:"),
    SOUND.replace("orders:", "u:S3cr3t@h:"),
    SOUND.replace("app: shop", "app: S3cr3t"),
    SOUND.replace("actor-ts", "S3cr3t"),
    SOUND.replace("localhost:9092", "u:S3cr3t@h:9092"),
    SOUND + "    password: S3cr3t\n",
    SOUND + "    S3cr3t: x\n",
    SOUND + "    table: '\"S3cr3t'\n",
    SOUND + "    source: postgresql://u:S3cr3t@h/db\n",
    SOUND + "x-a: &a S3cr3t\nx-b: &a S3cr3t\n",
    with_kafka("property_files: {sasl.password: S3cr3t}"),
    with_kafka("properties: {sasl.password=S3cr3t}"),
    with_kafka("properties: {sasl.password S3cr3t}"),
    with_kafka("properties: {sasl.password: a,S3cr3t}"),
    with_kafka("properties: {S3cr3t: sasl.password}"),
    with_kafka("properties: {sasl.jaas.config: 'Module required password=\"S3cr3t\";'}"),
    with_kafka("properties: {security.protocol: S3cr3t}"),
    with_kafka("properties: {sasl.password: *S3cr3t}"),
    with_kafka("properties: {sasl.password: !S3cr3t }"),
]


@pytest.mark.parametrize("text", MISPLACED, ids=range(len(MISPLACED)))
@pytest.mark.parametrize("command", [["config", "show"], ["check"]])
def test_a_misplaced_secret_is_not_printed(tmp_path, capsys, text, command):
    path = tmp_path / "bridge.yaml"
    path.write_text(text)
    assert run([*command, "-c", str(path), "--log-level", "debug"]) in (0, 2)
    assert "S3cr3t" not in "".join(capsys.readouterr())


def test_a_url_in_place_of_the_file_is_not_printed(capsys):
    assert run(["-c", "postgresql://u:S3cr3t@h/db", "check"]) == 2
    assert "S3cr3t" not in "".join(capsys.readouterr())


def test_a_password_of_digits_is_not_quoted(tmp_path):
    with pytest.raises(ConfigError, match="got a number"):
        load_text(tmp_path, with_kafka("property_files: {sasl.password: 314159}"))


@pytest.mark.parametrize(
    "text",
    [
        with_kafka("properties: {client.id: '${DB_PASSWORD}'}"),
        SOUND.replace(URL, "url: postgresql://${DB_PASSWORD}@h/db"),
    ],
)
def test_a_variable_named_like_a_secret_is_masked_under_any_key(tmp_path, text):
    output = as_text(shown_values(load_text(tmp_path, text, {"DB_PASSWORD": "S3cr3t"})))
    assert "variable DB_PASSWORD" in output
    assert "S3cr3t" not in output
