"""Learn a configuration from the records that a poller has sent, and prove it (decision 151).

`evidence` reads the rows and the topics' last records, and `pairing` finds each record's row. From
the pairs, `routing`, `content` and `sent_mark` take the settings, which `learn` puts into the
proposal. `proof` then encodes the rows as the relay would, and compares. `take_over` runs these
steps. Only it, `evidence` and `topic_survey` talk to servers.
"""
