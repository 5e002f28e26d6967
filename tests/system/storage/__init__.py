"""Machines with real kernels, on networks that can be cut: each scenario is one file."""
