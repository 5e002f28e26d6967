"""Whole clusters of processes, with kills at every step of a flow."""
