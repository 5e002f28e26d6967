"""Whole clusters on this machine: each place is a session of real processes."""
