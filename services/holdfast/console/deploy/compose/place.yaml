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
  volumes:
    - config:/etc/holdfast:ro
    - state:/var/lib/holdfast
    - &kinds /opt/holdfast-kinds:/opt/holdfast-kinds:ro
  depends_on: &after-setup
    setup: {condition: service_completed_successfully}
  logging:
    driver: json-file
    options: {max-size: 4m, max-file: "2"}

x-machine: &machine # the rights of root on the machine: mounts, devices, other processes
  user: root
  cap_drop: []
  cap_add:
    - DAC_READ_SEARCH # for the paths of the files that a unit writes
    - NET_ADMIN
    - SYS_ADMIN
    - SYS_MODULE
    - SYS_NICE
    - SYS_PTRACE
    - ${GROWTH_CAPABILITY:-SYS_RESOURCE} # for ext4 to grow; `deploy` names another if the host lacks it
  security_opt: ["no-new-privileges:true", "apparmor=unconfined"]
  device_cgroup_rules: ["b *:* rwm", "c *:* rwm"]

volumes:
  workloads:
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
        new=$$(mktemp -d -p /etc/holdfast) # services may be running: each file changes at once
        find /bundle/cluster.toml /bundle/secrets -maxdepth 1 -type f \
          -exec install -o 10001 -g 10001 -m 0600 -t $$new {} +
        mkdir -p /etc/holdfast/secrets
        mv $$new/cluster.toml /etc/holdfast
        mv $$new/* /etc/holdfast/secrets
        rm -r $$new
        find /bundle/secrets -maxdepth 1 -name channels.d -exec cp -r -t /etc/holdfast/secrets {} +
        holdfast bus-config --config $$HOLDFAST_CONFIG --place $$HOLDFAST_PLACE \
          --secrets $$HOLDFAST_SECRETS --store /var/lib/nats --out /etc/holdfast/bus
        chown -R 10001:10001 /etc/holdfast
        install -d -o 10001 -g 10001 -m 0700 /var/lib/nats /var/lib/holdfast-volumes
    volumes:
      - .:/bundle:ro
      - config:/etc/holdfast
      - bus:/var/lib/nats
      - *kinds
      - /var/lib/holdfast-volumes:/var/lib/holdfast-volumes

  # `docker compose run --rm console status`, on a place that has the operator's key.
  console:
    <<: [*machine, *holdfast]
    profiles: [console]
    restart: "no"
    depends_on: {}
    logging: {driver: none} # its output may be a volume's data
    entrypoint: ["python", "-m", "holdfast.pod", "console"]
    environment: [EDITOR=nano, HOLDFAST_HOME, HOLDFAST_WORKING_FOLDER, NO_COLOR]
    volumes: ["/:/host:rslave", "state:/var/lib/holdfast"]

  bus:
    <<: *holdfast
    entrypoint: ["nats-server", "--config", "/etc/holdfast/bus/nats.conf"]
    environment: {<<: *place, GOMAXPROCS: "1"} # fewer wake-ups when idle
    volumes: ["config:/etc/holdfast:ro", "bus:/var/lib/nats"]

  decider:
    <<: *holdfast
    command: ["holdfast.failover_decider"]
    volumes: # the bus's store, to set it aside if it is damaged
      ["config:/etc/holdfast:ro", "state:/var/lib/holdfast", "bus:/var/lib/nats", *kinds]
