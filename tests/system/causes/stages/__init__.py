"""The clusters in which the rows run, each with its injections."""
