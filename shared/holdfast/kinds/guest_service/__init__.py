"""`kind = "guest_service"`: a systemd unit or a Windows service inside a virtual machine."""
