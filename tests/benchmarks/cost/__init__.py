"""What a service loses on a volume, against the plain disk: `make bench WHAT=cost`."""
