"""Nodes and voters: which are alive, which decider leads, and the proof that a node is off."""
