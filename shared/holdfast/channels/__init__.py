"""The notification channels, one file each; `registry` finds them."""
