"""Generators of the manual's reference pages. They are not part of the wheel."""
