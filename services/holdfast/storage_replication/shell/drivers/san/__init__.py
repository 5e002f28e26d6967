"""`san`: one logical unit that all nodes reach, and only its owner can write to.

By SCSI-3 persistent reservations, "write exclusive, registrants only": only a node whose key is
registered may write, and only the owner's is. A takeover removes the key of the one before.
"""
