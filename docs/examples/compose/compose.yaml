# PostgreSQL in a container, on a replicated volume and with an address of its own: two hosts and a
# witness. Copy this folder to all three machines, and name each in `.env`. Then, on each:
#
#   docker compose up --detach
#
# See docs/containers.md. cluster.toml defines the group. Its containers are siblings of these: the
# same engine runs them, and they keep running when these are restarted.

x-holdfast: &holdfast
  image: holdfast:dev
  build: ../../..
  network_mode: host
  pid: host # so that a restart of a container is no new boot of the machine
  restart: always
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  tmpfs: [/tmp]
  environment: &place
    HOLDFAST_CONFIG: /etc/holdfast/cluster.toml
    HOLDFAST_PLACE: "${PLACE}"
    HOLDFAST_STATE: /var/lib/holdfast
    HOLDFAST_SECRETS: /secrets
  volumes: &mine
    - ./cluster.toml:/etc/holdfast/cluster.toml:ro
    - secrets:/secrets:ro
    - state:/var/lib/holdfast
  depends_on: &after-setup
    setup: {condition: service_completed_successfully}
  logging: &logging
    driver: json-file
    options: {max-size: 4m, max-file: "2"}

services:
  # Makes the keys of all places, on alpha alone; takes those of this place into a volume; writes the
  # configuration of its nats-server. What exists is kept.
  setup:
    image: holdfast:dev
    build: ../../..
    user: root
    network_mode: none
    cap_drop: [ALL]
    cap_add: [CHOWN, DAC_OVERRIDE, FOWNER]
    environment: {PLACE: "${PLACE}"}
    entrypoint: ["/bin/sh", "-euc"]
    command:
      - |
        if [ ! -e /keys/$$PLACE ] && [ $$PLACE != alpha ]; then
          echo "the keys of $$PLACE are missing: start alpha first, then copy its folder keys/$$PLACE to here"
          exit 1
        fi
        if [ $$PLACE = alpha ]; then
          holdfast init --config /etc/holdfast/cluster.toml --out /keys --tls
          [ -e /keys/alpha/postgres.env ] ||
            echo "POSTGRES_PASSWORD=$$(python -c 'import secrets; print(secrets.token_urlsafe(24))')" |
            tee /keys/alpha/postgres.env /keys/beta/postgres.env >/dev/null
        fi
        cp -r /keys/$$PLACE/. /secrets
        holdfast bus-config --config /etc/holdfast/cluster.toml --place $$PLACE \
          --secrets /secrets --store /var/lib/nats --out /secrets/bus
        chown -R 10001:10001 /secrets /var/lib/nats
        chmod -R go= /secrets
    volumes:
      - ./cluster.toml:/etc/holdfast/cluster.toml:ro
      - ./keys:/keys
      - secrets:/secrets
      - bus:/var/lib/nats
      - /srv/holdfast:/srv/holdfast # only so that it exists

  bus:
    image: nats:2.15-alpine
    user: "10001:10001"
    network_mode: host
    restart: always
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    command: ["--config", "/secrets/bus/nats.conf"]
    volumes: ["secrets:/secrets:ro", "bus:/var/lib/nats"]
    depends_on: *after-setup
    logging: *logging

  decider:
    <<: *holdfast
    command: ["holdfast.failover_decider"]

  notifier:
    <<: *holdfast
    profiles: [witness]
    command: ["holdfast.notifier"]

  # It serves the volume. Restarting it takes the disk away from the database.
  storage:
    <<: *holdfast
    profiles: [host]
    image: holdfast:${STORAGE_VERSION:-dev}
    command: ["holdfast.storage_replication"]

  # The only one that has the engine's socket, and with it all rights on this machine. The monitor runs
  # within it. KILL: what must end with the lease ends though the engine hangs. NET_*: the address.
  recovery:
    <<: *holdfast
    profiles: [host]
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
      - ./cluster.toml:/etc/holdfast/cluster.toml:ro
      - secrets:/secrets:ro
      - state:/var/lib/holdfast
      - /run/holdfast:/run/holdfast
      - /run/docker.sock:/run/docker.sock

  # `docker compose stop` ends this one first. So recovery knows that it is not restarted, and lets the
  # groups go to the other host, in order, before it ends.
  presence:
    <<: *holdfast
    profiles: [host]
    user: root
    command: ["holdfast.pod", "presence"]
    environment: *leaves
    depends_on:
      recovery: {condition: service_started}
    volumes: ["/run/holdfast:/run/holdfast"]

  monitor:
    <<: *holdfast
    profiles: [host]
    user: root
    cap_add: [DAC_OVERRIDE]
    command: ["holdfast.pod", "join", "monitor"]

  # `docker compose run --rm console status`, on alpha, which has the operator's keys.
  console:
    <<: *holdfast
    profiles: [console]
    restart: "no"
    user: root
    entrypoint: ["/opt/holdfast/bin/holdfast"]
    environment:
      HOLDFAST_CONFIG: /etc/holdfast/cluster.toml
      HOLDFAST_SECRETS: /keys
    volumes:
      - ./cluster.toml:/etc/holdfast/cluster.toml:ro
      - ./keys:/keys:ro

  # These two only bring the images of the group to this machine: Holdfast pulls none.
  disk-image:
    image: holdfast-disk:dev
    build: disk
    profiles: [host]
    network_mode: none
    entrypoint: ["true"]

  database-image:
    image: postgres:16
    profiles: [host]
    network_mode: none
    entrypoint: ["true"]

volumes:
  secrets:
  bus:
  state: {name: holdfast-state}
