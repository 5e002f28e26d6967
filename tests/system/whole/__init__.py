"""Clusters of whole machines, which boot their own kernels from their own disks."""
