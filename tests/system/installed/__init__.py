"""What is published, installed outside the checkout."""
