"""Whose keys count: operators, certificates, and signed requests."""
