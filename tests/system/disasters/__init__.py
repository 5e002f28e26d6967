"""Hosts, keys and sites that are lost for good."""
