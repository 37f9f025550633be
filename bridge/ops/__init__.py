"""The work of the operator commands, one package for each; `bridge.cli` only parses arguments."""
