"""Debian's fence agents, and watchdogs that end hosts."""
