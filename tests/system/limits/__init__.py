"""Real clusters at the upper bounds of docs/requirements.md."""
