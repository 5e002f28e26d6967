"""Restores a group's volumes from an image, as ordinary writes through their primaries."""
