# Five nodes in two data centers, plus any number of extra nodes. In this directory:
#
#   docker compose up --detach                    builds the image the first time
#   docker compose run --rm shell                 opens a CQL shell
#   docker compose up --detach --scale node=2     seven nodes; --scale node=0: five again
#   docker compose --profile observe up --detach  dashboards: http://127.0.0.1:3000
#
# The console is at http://127.0.0.1:7080, and drivers connect to 127.0.0.1:9042. This cluster
# is open: it has no TLS and no login. Ports are therefore published on loopback only, and
# --insecure declares that the container network is trusted. compose.secure.yaml secures it.
x-node: &node
  image: ${STARLING_IMAGE:-starling:latest}
  command: [serve, --insecure]
  restart: unless-stopped
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  mem_limit: 2g
  # A node drains its in-flight requests before it stops.
  stop_grace_period: 30s
  # The name `cluster` resolves to the permanent nodes that are running.
  networks:
    default: {aliases: [cluster]}

x-settings: &settings
  STARLING_CLUSTER__SEEDS: north1:7000,north2:7000,south1:7000
  STARLING_CLUSTER__NODES_MIN: 5
  STARLING_ADMIN__HOSTS: cluster
  # The nodes share one machine, so they do not size their stores for it.
  STARLING_STORE__CACHE_BYTES: 256MiB
  STARLING_STORE__MEMTABLE_BYTES: 64MiB
  STARLING_STORE__BACKGROUND_JOBS: 2

services:
  north1:
    <<: *node
    # Only one service builds the image. Parallel builds of the same tag can fail.
    build:
      context: ..
      dockerfile: docker/Dockerfile
    hostname: north1
    environment:
      <<: *settings
      STARLING_LISTEN__ADVERTISE: north1
      STARLING_NODE__DATACENTER: north
      STARLING_NODE__RACK: a
    volumes: ["north1:/data", "backups:/backups"]
    ports: ["127.0.0.1:${CQL_PORT:-9042}:9042", "127.0.0.1:${ADMIN_PORT:-7080}:7080"]
  north2:
    <<: *node
    hostname: north2
    environment:
      <<: *settings
      STARLING_LISTEN__ADVERTISE: north2
      STARLING_NODE__DATACENTER: north
      STARLING_NODE__RACK: b
    volumes: ["north2:/data", "backups:/backups"]
  north3:
    <<: *node
    hostname: north3
    environment:
      <<: *settings
      STARLING_LISTEN__ADVERTISE: north3
      STARLING_NODE__DATACENTER: north
      STARLING_NODE__RACK: c
    volumes: ["north3:/data", "backups:/backups"]
  south1:
    <<: *node
    hostname: south1
    environment:
      <<: *settings
      STARLING_LISTEN__ADVERTISE: south1
      STARLING_NODE__DATACENTER: south
      STARLING_NODE__RACK: a
    volumes: ["south1:/data", "backups:/backups"]
    ports: ["127.0.0.1:${SOUTH_CQL_PORT:-9242}:9042", "127.0.0.1:${SOUTH_ADMIN_PORT:-7280}:7080"]
  south2:
    <<: *node
    hostname: south2
    environment:
      <<: *settings
      STARLING_LISTEN__ADVERTISE: south2
      STARLING_NODE__DATACENTER: south
      STARLING_NODE__RACK: b
    volumes: ["south2:/data", "backups:/backups"]

  # Extra nodes, added with --scale. Each has an anonymous volume, which is not reused after its
  # container is removed. A container cannot distinguish a stop from a scale-down. So these nodes
  # decommission themselves on every stop, and join as new nodes when they start again.
  node:
    <<: *node
    scale: 0
    networks: [default]
    volumes: ["backups:/backups"]
    environment:
      <<: *settings
      STARLING_LISTEN__ADVERTISE: eth0
      STARLING_NODE__DATACENTER: north
      STARLING_NODE__RACK: d
      STARLING_NODE__LEAVE_ON_STOP: 9min
      # Lets browsers on this network open port 7080 by the service name as well as the container's
      # host name.
      STARLING_ADMIN__HOSTS: node
    stop_grace_period: 10m
    # Compose stops these nodes first, while the others can still take over their rows.
    depends_on: [north1, north2, north3, south1, south2]

  shell:
    image: ${STARLING_IMAGE:-starling:latest}
    profiles: [shell]
    command: [shell, cluster]
    # `docker compose run shell` takes options of the shell, such as `-f FILE`, or another command.
    environment: {STARLING_COMMAND: shell cluster}
    # COPY and SOURCE use this directory of the host. Its owner is not known here, so the shell runs
    # as root, with only the capabilities to write there and to keep a replaced file's owner.
    # /data is the home directory, with the history.
    volumes: ["./files:/files:z", "history:/data"]
    working_dir: /files
    user: "0:0"
    cap_drop: [ALL]
    cap_add: [CHOWN, DAC_OVERRIDE, FOWNER]
    security_opt: ["no-new-privileges:true"]
    healthcheck: {disable: true}
    stdin_open: true
    tty: true

  prometheus:
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v2.53.0}
    profiles: [observe]
    command: ["--config.file=/etc/prometheus/prometheus.yaml"]
    restart: unless-stopped
    volumes:
      - ./observe/prometheus.yaml:/etc/prometheus/prometheus.yaml:ro
      - ./observe/alerts.yaml:/etc/prometheus/alerts.yaml:ro
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]
  grafana:
    image: grafana/grafana:11.1.0
    profiles: [observe]
    restart: unless-stopped
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/starling.json
    volumes:
      - ./observe/datasource.yaml:/etc/grafana/provisioning/datasources/starling.yaml:ro
      - ./observe/dashboards.yaml:/etc/grafana/provisioning/dashboards/starling.yaml:ro
      - ./observe/dashboards:/etc/grafana/dashboards:ro
    ports: ["127.0.0.1:${GRAFANA_PORT:-3000}:3000"]

volumes:
  backups:
  history:
  north1:
  north2:
  north3:
  south1:
  south2:
