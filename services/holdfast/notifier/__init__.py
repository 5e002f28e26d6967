"""The notifier: sends notable events to people and systems. See DESIGN.md."""
