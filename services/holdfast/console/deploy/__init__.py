"""Setting a cluster up on real machines, and changing its software and places while it runs."""
