"""The base of the readers' wrappers forwards the whole port."""

import inspect
from unittest.mock import create_autospec

import pytest

from bridge.journals.ports.forwarding import ForwardingReader
from bridge.journals.ports.journal import JournalReader


@pytest.mark.parametrize("name", [name for name in vars(JournalReader) if name[0] != "_"])
def test_each_method_of_the_port_is_forwarded(name):
    reader = create_autospec(JournalReader, instance=True)
    signature = inspect.signature(getattr(JournalReader, name))
    arguments = {one: object() for one in signature.parameters if one != "self"}
    result = getattr(ForwardingReader(reader), name)(**arguments)
    method = getattr(reader, name)
    method.assert_called_once_with(**arguments)
    assert result is (signature.return_annotation and method.return_value)
