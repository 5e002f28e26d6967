"""`holdfast config apply`: the plan for a new configuration, and its steps."""
