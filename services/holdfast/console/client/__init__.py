"""What commands share: the connection to a cluster, requests to it, and reading its status."""
