"""`holdfast keys`: list the keys of a cluster, shut a place out, and admit it again."""

from cyclopts import App

app = App(name="keys", help="List, revoke and replace the cluster's keys.")
