"""Operators' requests: each is checked, logged and answered."""
