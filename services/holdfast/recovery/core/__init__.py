"""The decisions about one group, without bus, disk or clock. `decide.py` is the entry point."""
