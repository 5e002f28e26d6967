"""The notifier's consumer on the event stream, its delivery workers and its channels."""
