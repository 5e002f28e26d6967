"""The commands of `cli.py`. Their parameters are the flags, and their docstrings the help."""
