"""The pure part of the monitor: observations in, health signals out."""
