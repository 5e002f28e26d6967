"""The recovery service: starts, stops and restarts one node's groups, under the node's lease."""
