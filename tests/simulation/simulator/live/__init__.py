"""Guests that migrate live: which seeds have them, what they do, and what goes wrong."""
