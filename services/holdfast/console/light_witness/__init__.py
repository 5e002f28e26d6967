"""What runs on the machine of a light witness: its installation and its supervisor."""
