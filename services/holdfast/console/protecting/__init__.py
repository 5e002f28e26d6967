"""`holdfast protect`: from a service that runs on this host to a group, without a restart."""
