  # Holds the processes of `storage` and `recovery`, so that volumes and groups outlive these two.
  # It has all rights on this machine. `holdfast upgrade` replaces it only with --move.
  workloads:
    <<: [*machine, *holdfast]
    image: ${WORKLOADS_IMAGE}
    command: ["holdfast.pod", "workloads"]
    stop_grace_period: 5m
    depends_on: {}
    volumes:
      - state:/var/lib/holdfast:ro
      - workloads:/run/workloads
      - /run/holdfast:/run/holdfast

  storage:
    <<: *holdfast
    command: ["holdfast.pod", "outlive", "holdfast.storage_replication"]
    depends_on:
      <<: *after-setup
      workloads: {condition: service_started}
    volumes:
      - config:/etc/holdfast:ro
      - *kinds
      - state:/var/lib/holdfast
      - workloads:/run/workloads:ro
      - /var/lib/holdfast-volumes:/var/lib/holdfast-volumes

  # Has the engine's socket and the machine's devices, a watchdog among them. The monitor runs in it.
  recovery:
    <<: *holdfast
    user: root
    command: ["holdfast.pod", "outlive", "holdfast.pod", "host"]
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
      - *kinds
      - state:/var/lib/holdfast
      - workloads:/run/workloads:ro
      - /var/lib/holdfast-volumes:/var/lib/holdfast-volumes
      - /dev:/dev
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
