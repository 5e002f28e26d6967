"""What all commands share: how they ask, how they end, and the process that they run in."""
