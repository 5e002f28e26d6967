"""`holdfast volume restore`: the plan, and its steps."""
