"""Snapshots that this node keeps."""
