"""What the leader reports of groups, nodes and volumes: replies and events. Pure."""
