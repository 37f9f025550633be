"""Write a proposal as YAML, with its guesses in comments and without passwords."""

import re
from collections.abc import Mapping
from typing import Any, Final

from ruamel.yaml.comments import CommentedMap, CommentedSeq
from ruamel.yaml.scalarstring import DoubleQuotedScalarString

from bridge.admin.text import printable
from bridge.adopt.config_text import yaml_text
from bridge.adopt.discover.guessing import Guess, Guesses
from bridge.adopt.discover.proposal import Proposal, Settings

__all__ = ["proposal_yaml", "store_yaml", "url_without_secrets"]

_SECRETS: Final = {
    "DB_PASSWORD": r"(://[^:/@]*:)[^/]+(?=@)|([?&]passw(?:or)?d=)[^&]*",
    "DB_SSL_PASSWORD": r"([?&]ssl_?(?:key_)?password=)[^&]*()",
}
_OWN_APP: Final = "# each service that uses these brokers needs its own"
_CLEAN_UP: Final = "deletes published rows of this age; only if nothing else reads them"
# Helm reads YAML 1.1, in which these words are no strings.
_PLAIN: Final = re.compile(r'(?!(?i:y|n|yes|no|on|off)$)[A-Za-z_$/][\w$.:/@{}"-]*')


def url_without_secrets(url: str, environ: Mapping[str, str]) -> tuple[str, list[str]]:
    """Return the value of ``url``, and the variables in it that the user has yet to set."""
    names = [
        name for name in environ if environ[name] == url and re.fullmatch("[A-Z][A-Z0-9_]*", name)
    ]
    if names:
        return f"${{{min(names, key=lambda name: name != 'DATABASE_URL')}}}", []
    text, needed = _literal(url), []
    for name, pattern in _SECRETS.items():
        text, count = re.subn(pattern, rf"\1\2${{{name}}}", text)
        needed += [name] if count else []
    return text, needed


def proposal_yaml(settings: Settings, proposal: Proposal, url: str | None) -> str:
    """Return `bridge.yaml`; without `url`, the chart's values, which take it from a Secret."""
    journal = _section(proposal.keys)
    if columns := _section(proposal.columns):
        journal["columns"] = columns
    if topics := _section(proposal.topics):
        journal["topics"] = topics
        age = proposal.delete_after_ms
        if age is not None and "delete_after_ms" not in proposal.keys:
            line = f"delete_after_ms: {age}  # {_CLEAN_UP}"
            journal.yaml_set_comment_before_after_key("topics", line, indent=4 if url else 6)
    records = _section({"timestamp": proposal.record_time} if proposal.record_time else {})
    records.update({name: _section(parts) for name, parts in proposal.records.items() if parts})
    if records:
        journal["records"] = records
    return _yaml(settings, journal, url)


def store_yaml(settings: Settings, keys: Mapping[str, str], url: str | None) -> str:
    """Return what `proposal_yaml` does, for a store without an order."""
    journal = CommentedMap({name: _scalar(value) for name, value in keys.items()})
    return _yaml(settings, journal, url)


def _yaml(settings: Settings, journal: CommentedMap, url: str | None) -> str:
    secret = f"{settings.app}-db"
    if url is None:
        journal.insert(0, "url_file", f"/etc/bridge/secrets/{secret}/url")
    else:
        journal.insert(0, "url", url)
    document = CommentedMap(settings.document(journal) | {"app": _scalar(settings.app)})
    document.yaml_add_eol_comment(_OWN_APP, "app", column=0)
    if url is not None:
        return yaml_text(document)
    return yaml_text({"config": document, "secretMounts": [secret], "init": {"enabled": True}})


def _section(guesses: Guesses) -> CommentedMap:
    section = CommentedMap()
    for name, guess in guesses.items():
        if guess.value is not None:
            key = name if _PLAIN.fullmatch(name) else DoubleQuotedScalarString(name)
            section[key] = _scalar(guess.value)
            if guess.reason:
                section.yaml_add_eol_comment(_mark(guess), key, column=0)
    return section


def _mark(guess: Guess) -> str:
    if guess.unsure:
        return f"# UNSURE: {printable(guess.reason)}"
    return f"# {'proved' if guess.proved else 'guess'}: {printable(guess.reason)}"


def _scalar(value: Any) -> Any:
    if isinstance(value, list):
        return _scalar(value[0]) if len(value) == 1 else _inline(CommentedSeq(map(_scalar, value)))
    if isinstance(value, dict):
        return _inline(
            CommentedMap({_scalar(key): _scalar(member) for key, member in value.items()})
        )
    if not isinstance(value, str):
        return value
    return _literal(value) if _PLAIN.fullmatch(value) else DoubleQuotedScalarString(_literal(value))


def _inline(collection: CommentedMap | CommentedSeq) -> CommentedMap | CommentedSeq:
    """Keep a value on its key's line, before the comment."""
    collection.fa.set_flow_style()
    return collection


def _literal(text: str) -> str:
    return text.replace("${", "$${")
