  # Serves the volumes: a restart takes the disks away from the groups of this host.
  storage:
    <<: *holdfast
    command: ["holdfast.storage_replication"]

  # Has the engine's socket, and so all rights on this machine. The monitor runs inside it.
  recovery:
    <<: *holdfast
    user: root
    cap_add: [DAC_OVERRIDE, KILL, NET_ADMIN, NET_RAW, SETGID, SETUID]
    command: ["holdfast.pod", "host"]
    environment: &leaves
      <<: *place
      HOLDFAST_SHUTDOWN: /run/holdfast/stopped
    stop_grace_period: 5m # the longest that all groups may take to stop
    depends_on: # so these are stopped after it
      <<: *after-setup
      bus: {condition: service_started}
      decider: {condition: service_started}
      storage: {condition: service_started}
    volumes:
      - config:/etc/holdfast:ro
      - state:/var/lib/holdfast
      - /run/holdfast:/run/holdfast
      - /run/docker.sock:/run/docker.sock

  # `docker compose stop` ends this one first, which tells recovery to move the groups away.
  presence:
    <<: *holdfast
    user: root
    command: ["holdfast.pod", "presence"]
    environment: *leaves
    depends_on:
      recovery: {condition: service_started}
    volumes: ["/run/holdfast:/run/holdfast"]

  monitor:
    <<: *holdfast
    user: root
    cap_add: [DAC_OVERRIDE]
    command: ["holdfast.pod", "join", "monitor"]
