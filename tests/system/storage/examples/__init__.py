"""The cluster files of docs/examples with the real software, and a host that loses power."""
