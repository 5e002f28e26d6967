"""The rules of the decider, each shown by a few lines of faults and the expected timeline."""
