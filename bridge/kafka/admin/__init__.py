"""Topic administration: creation, settings, identity and offset ranges."""
