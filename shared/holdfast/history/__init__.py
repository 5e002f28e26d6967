"""Reading the event log, and what is derived from it: causes, timelines, audits."""
