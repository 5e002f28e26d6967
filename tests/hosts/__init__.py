"""The three kinds of test host, and their network. See README.md."""
