"""What the page shows and what its requests mean, as pure functions."""
