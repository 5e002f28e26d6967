"""Where a group may run, and what the loss of a node would leave."""
