"""Volumes on an NFS server."""
