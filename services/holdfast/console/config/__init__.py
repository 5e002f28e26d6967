"""Checking, explaining, planning and sending a cluster file."""
