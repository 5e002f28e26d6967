"""Runs the suites of table.toml: `make suite`."""
