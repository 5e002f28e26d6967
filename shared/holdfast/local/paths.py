"""Folders of a host that a data path must know without loading the cluster file's model."""

STATE, STORE = "/var/lib/holdfast", "/var/lib/holdfast-bus"
"""The state folder of an installed place, and the store of its nats-server."""
COPIES = "/var/lib/holdfast-volumes"
"""The usual folder for copies. Any other must exist: it may be on a disk that is not mounted."""
MOUNTS = "/var/lib/holdfast-mounts"
OWN_KINDS = "/opt/holdfast-kinds"
"""Users' own kinds. No installation or upgrade changes this folder."""
