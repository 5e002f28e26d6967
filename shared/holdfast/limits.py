"""The upper bounds of a cluster file, from which the bounds of messages and records derive."""

MAX_NODES = 15
"""Also the most witnesses, and the most voters."""
MAX_GROUPS = 64
MAX_VOLUMES = 64
MAX_GROUP_RESOURCES = 32
MAX_CHECKS = 8
"""Checks of one resource."""
MAX_RESOURCES = MAX_GROUPS * MAX_GROUP_RESOURCES
"""Resources of a cluster. After failovers, one host may run them all."""
