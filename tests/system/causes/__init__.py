"""Faults are injected into real clusters, and the named causes are scored."""
