"""What a view and its export cost a database."""
