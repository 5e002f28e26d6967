"""The sandbox of a rehearsal: starts a group in isolation, on views of its volumes."""
