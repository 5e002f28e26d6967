"""The pure part of the notifier: which events are notified, and in which order."""
