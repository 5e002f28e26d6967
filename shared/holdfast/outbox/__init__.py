"""The outbox: events are kept on disk until the event log has them."""
