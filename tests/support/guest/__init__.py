"""Tests that run inside a guest with systemd: tests/integration boots it for them."""
