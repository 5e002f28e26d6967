"""The processes of resources: started behind a gate, found again, ended, and bound to the lease."""
