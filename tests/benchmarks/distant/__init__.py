"""What a distant copy costs the main site."""
