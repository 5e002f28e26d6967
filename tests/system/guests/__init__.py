"""Virtual machines inside the machines of the lab."""
