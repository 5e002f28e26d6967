"""A made-up event log with every event type, for the reference pages and for tests."""
