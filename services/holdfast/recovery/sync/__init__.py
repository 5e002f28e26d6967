"""What a node does for `holdfast group sync`. It runs as a program of its own: see `steps`."""
