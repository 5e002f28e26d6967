"""`holdfast protect` for a guest of libvirt."""
