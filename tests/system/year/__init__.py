"""A year in one installed cluster: `make year`. docs/evidence/year.md has the method."""
