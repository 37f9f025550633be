"""A seeded sequence of an application's and an operator's steps on an outbox table.

| module | holds |
|---|---|
| `table` | the variants of the table, and its configuration |
| `ledger` | the committed events, each with the reasons that may excuse a fault |
| `application` | the writers' and the migrations' steps |
| `commands` | how the operator runs a command, follows its hints and answers its questions |
| `operations` | the operator's steps, and the faults of the servers |
| `oracle`, `replay_oracle` | what the topics must hold |
| `walk` | the choice of steps |
"""
