"""`bridge topics`: the topics that a configuration needs."""
