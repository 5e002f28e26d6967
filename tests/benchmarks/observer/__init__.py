"""What it costs a busy service that its files are observed."""
