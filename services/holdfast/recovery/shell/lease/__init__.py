"""The node's lease, and the watchdog that resets the node before the lease ends."""
