"""What recovery wraps around a kind: the lease, a changed section, `managed = false`."""
