"""What is published: the archive, the wheel, the packages and their repository."""
