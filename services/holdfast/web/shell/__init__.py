"""The HTTP server, and the requests to the cluster."""
