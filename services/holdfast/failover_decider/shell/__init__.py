"""The decider's input and output: bus, disk, clock and fence agents."""
