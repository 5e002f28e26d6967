"""web: the page that shows a cluster, and the actions on it."""
