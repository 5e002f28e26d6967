"""Single kinds on a Debian with its own kernel, udev and AppArmor. README.md has the method."""
