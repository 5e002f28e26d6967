"""Flushes a group's writes to its volumes, before a snapshot or an export."""
