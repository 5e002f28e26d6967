"""What the console and the services share for a rescue and a rebuild: docs/design/disaster.md."""
