"""A failover with and without a rehearsal that runs on the standby."""
