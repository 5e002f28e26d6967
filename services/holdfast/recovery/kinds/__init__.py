"""What recovery wraps around a kind: the footprint, a changed section, `managed = false`."""
