"""A `grant` command, `grant.py SERVER PATH`: the one of docs/nas.md, by the lab's agent for ssh."""

import json
import os
import socket
import sys

server, path = sys.argv[1:]
network = server.rpartition(".")[0]
mine, other = (1, 2) if os.environ["HOLDFAST_NODE"] == "alpha" else (2, 1)
options = "sync,no_root_squash,no_subtree_check,fsid=1"
command = f"""set -e
    exportfs -o ro,{options} {network}.{other}:{path}
    exportfs -o rw,{options} {network}.{mine}:{path}
    exportfs -f"""
with socket.create_connection((server, 7000), 10) as link, link.makefile("rw") as agent:
    agent.write(json.dumps({"command": command, "within": 10}) + "\n")
    agent.flush()
    code, said = json.loads(agent.readline())
sys.exit(said if code else 0)
