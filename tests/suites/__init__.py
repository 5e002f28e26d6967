"""Runs the suites of table.toml, and keeps their results by commit: `make suite`."""
