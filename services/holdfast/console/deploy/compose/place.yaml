# One place of a Holdfast cluster; .env says which. In this folder: docker compose up --detach
# Put your own changes into compose.override.yaml.

x-holdfast: &holdfast
  image: ${IMAGE}
  network_mode: host
  pid: host # so that a restart of a container is no new boot of the machine
  restart: always
  cpu_shares: 10240 # ten times a container's default: pulses go on when the host is overloaded
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  tmpfs: [/tmp]
  environment: &place
    HOLDFAST_CONFIG: /etc/holdfast/cluster.toml
    HOLDFAST_PLACE: "${PLACE}"
    HOLDFAST_STATE: /var/lib/holdfast
    HOLDFAST_SECRETS: /etc/holdfast/secrets
  volumes: ["config:/etc/holdfast:ro", "state:/var/lib/holdfast"]
  depends_on: &after-setup
    setup: {condition: service_completed_successfully}
  logging:
    driver: json-file
    options: {max-size: 4m, max-file: "2"}

volumes:
  config:
  bus:
  state: {name: holdfast-state}

services:
  # Gives the files of this folder to the services' user, and writes the configuration of the bus.
  setup:
    image: ${IMAGE}
    user: root
    network_mode: none
    cap_drop: [ALL]
    cap_add: [CHOWN, DAC_OVERRIDE, FOWNER]
    environment: *place
    entrypoint: ["/bin/sh", "-euc"]
    command:
      - |
        mkdir -p /etc/holdfast/secrets
        cp /bundle/cluster.toml /etc/holdfast
        find /bundle/secrets -maxdepth 1 -type f -exec cp -t /etc/holdfast/secrets {} +
        holdfast bus-config --config $$HOLDFAST_CONFIG --place $$HOLDFAST_PLACE \
          --secrets $$HOLDFAST_SECRETS --store /var/lib/nats --out /etc/holdfast/bus
        chown -R 10001:10001 /etc/holdfast /var/lib/nats
    volumes: [".:/bundle:ro", "config:/etc/holdfast", "bus:/var/lib/nats"]

  bus:
    <<: *holdfast
    entrypoint: ["nats-server", "--config", "/etc/holdfast/bus/nats.conf"]
    volumes: ["config:/etc/holdfast:ro", "bus:/var/lib/nats"]

  decider:
    <<: *holdfast
    command: ["holdfast.failover_decider"]
