"""Applications on hosts that get only what the manual says. README.md has the method."""
