"""Changes the keys of a running cluster."""
