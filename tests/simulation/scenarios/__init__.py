"""The rules of the decider and of recovery, each shown by a few faults and their timeline."""
