"""How times and costs grow with the number of groups and of hosts."""
