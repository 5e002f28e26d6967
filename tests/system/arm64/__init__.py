"""Holdfast on arm64, whose programs qemu-user-static runs. No ARM kernel takes part."""
