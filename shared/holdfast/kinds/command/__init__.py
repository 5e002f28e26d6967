"""A resource that commands start, stop and probe."""
