"""`kind = "folders"`: data folders that lie on a volume, and their move onto that volume."""
