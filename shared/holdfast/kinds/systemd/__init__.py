"""A systemd unit, unmodified, on the node where its group runs."""
