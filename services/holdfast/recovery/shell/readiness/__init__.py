"""Whether this node could run a group or a proposed service. Nothing here changes the node."""
