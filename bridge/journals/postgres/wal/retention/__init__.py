"""Release published WAL, without harm to the primary or its standbys."""
