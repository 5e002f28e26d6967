"""The decider's logic, without bus, disk or clock. `decide.py` is the entry point."""
