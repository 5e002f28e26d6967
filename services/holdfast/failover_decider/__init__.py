"""The decider: votes on leases, decides where groups run, and drives each move. See DESIGN.md."""
