"""What the console and the web page share: the connection, requests, and reading the status."""
