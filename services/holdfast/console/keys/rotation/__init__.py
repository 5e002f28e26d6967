"""Replaces keys, the route token and the authority in a cluster that keeps running."""
