"""The handler that DRBD runs. The service's side of DRBD is in `shell/drbd`."""
