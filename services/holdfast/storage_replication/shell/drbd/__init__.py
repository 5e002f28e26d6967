"""Volumes that the kernel's DRBD replicates, under the same record as Holdfast's own."""
