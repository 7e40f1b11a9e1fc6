# A cluster of three nodes on this machine, at localhost:8081, 8082 and 8083. Their leader ports
# (docs/guide/guarantees.md) are 8071, 8072 and 8073, and their status pages are at http://localhost:8091, 8092 and 8093.
#
#   docker-compose up -d        builds the image if it is not there, and starts the cluster
#   ./kv-cli.sh status          shows it
#
# The nodes serve only this machine, because they have no password. To open them to other machines, create
# a password that the nodes can read:
#
#   ./kv-cli.sh secret kv.secret && sudo chgrp 10001 kv.secret
#   echo KV_PASSWORD_FILE=./kv.secret >>.env
#   echo KV_PUBLISH=0.0.0.0 >>.env
#   docker-compose up -d
#
# The status pages then need a user of their own: see docs/guide/security.md.
#
# docker-compose and kv-cli.sh read the file .env by themselves. A variable that is only exported is missing in
# the next terminal, and the nodes would refuse to start. The path must begin with / or ./. If the file
# holds only the word `none`, anybody may connect.
#
# Applications can keep a password of their own, also a short one. Write it into a second file:
#
#   echo KV_CLIENT_PASSWORD_FILE=./app.secret >>.env
#
# Clients that know Sentinel are sent to 127.0.0.1. If they run on other machines, name this one:
#
#   echo KV_LEADER_HOST=10.0.0.1 >>.env
#
# If docker-compose says "Pool overlaps with other one on this address space", another project has the
# addresses of this network. Choose others:
#
#   echo KV_SUBNET=172.30.0.0/16 >>.env
#
# For nightly backups in ./backups, see docs/guide/backups.md.
#
# docker-compose --profile monitoring up -d also starts Prometheus and Grafana: see
# docs/guide/monitoring.md.
#
# docker-compose --profile gateway up -d adds localhost:8079, whose connections outlive any node: see
# docs/guide/gateway.md.
#
# docker-compose --profile offsite up -d copies the data to a bucket: see docs/guide/offsite.md.
#
# For docker-compose 1.29 and for Compose v2. All names are fixed, so that they are the same whatever
# the directory is called.

x-node: &node
  image: simple-kv
  restart: unless-stopped
  stop_grace_period: 10s        # the server itself stops within 7 s (KV_SHUTDOWN_TIMEOUT, and 2 s for the disk)
  networks:
    - kv-cluster
  healthcheck:
    test: ["CMD", "simple-kv", "healthcheck"]
    interval: 10s
    timeout: 5s
    retries: 3
    start_period: 60s           # a node that reads its data from the disk is not healthy yet
  ulimits:
    nofile: 20000               # room for KV_MAX_CLIENTS, which is 10000 unless told
  read_only: true               # but for the volume at /data
  cap_drop:
    - ALL
  security_opt:
    - no-new-privileges:true
  logging: &logging
    driver: json-file
    options:
      max-size: 10m
      max-file: "3"

# The nodes take these options from .env, as in KV_MAX_MEMORY=4GiB. Names, addresses and paths belong in x-environment.
x-options: &options
  KV_ACK_TIMEOUT:
  KV_CACHE_KEYS:
  KV_DATABASES:
  KV_FORGET_AFTER:
  KV_FSYNC:
  KV_HISTORY:
  KV_HISTORY_SIZE:
  KV_INLINE:
  KV_IO_THREADS:
  KV_JOIN_TIMEOUT:
  KV_KEYS_LIMIT:
  KV_LEADER_TIMEOUT:
  KV_LINK_COMPRESSION:
  KV_LOGIN_TIMEOUT:
  KV_LOG_FORMAT:
  KV_LOG_LEVEL:
  KV_MAX_ARGUMENTS:
  KV_MAX_CLIENTS:
  KV_MAX_CLOCK_DRIFT:
  KV_MAX_MEMORY:
  KV_MAX_MEMORY_POLICY:
  KV_MAX_OUTPUT:
  KV_MAX_OUTPUT_TOTAL:
  KV_MAX_QUERY:
  KV_MAX_REPLY:
  KV_MAX_VALUE:
  KV_MIN_ACKS:
  KV_NOTIFY_KEYSPACE_EVENTS:
  KV_OUTPUT_TIMEOUT:
  KV_REPLICATION_BACKLOG:
  KV_RMW:
  KV_SCRIPT_TIMEOUT:
  KV_SEGMENT_SIZE:
  KV_SHUTDOWN_TIMEOUT:
  KV_SNAPSHOT_PERCENT:
  KV_SNAPSHOT_SIZE:
  KV_TOMBSTONE_MEMORY:
  KV_TRACKING_TABLE_MAX_KEYS:

# Every node gets the same list of peers and drops itself from it. It holds the containers' names,
# not the services' (kv-node1): both resolve, but a container that was taken off the network and
# connected again by `docker network connect` has lost its service name, and would never be found
# by it.
x-environment: &environment
  <<: *options
  KV_PEERS: simple-kv-node1:8080,simple-kv-node2:8080,simple-kv-node3:8080
  SIMPLE_KV_STARTED: /started # once all three nodes have run, they start with --bootstrap-expect 3 …
  KV_BOOTSTRAP_EXPECT: # … unless .env sets another number
  KV_PASSWORD_FILE: /run/secrets/kv-password
  KV_CLIENT_PASSWORD_FILE: /run/secrets/kv-client-password
  KV_ACL_FILE: /run/secrets/kv-acl
  KV_USERS_FILE: /run/secrets/kv-users
  KV_PUBLISH: ${KV_PUBLISH:-127.0.0.1} # lets a node start without a password if this is loopback

# Without KV_PASSWORD_FILE, the nodes read /dev/null, and thus have no password. An empty file is an error.
x-password: &password
  type: bind
  source: ${KV_PASSWORD_FILE:-/dev/null}
  target: /run/secrets/kv-password
  read_only: true

x-client-password: &client-password
  type: bind
  source: ${KV_CLIENT_PASSWORD_FILE:-/dev/null}
  target: /run/secrets/kv-client-password
  read_only: true

x-acl: &acl
  type: bind
  source: ${KV_ACL_FILE:-/dev/null}
  target: /run/secrets/kv-acl
  read_only: true

x-users: &users
  type: bind
  source: ${KV_USERS_FILE:-/dev/null}
  target: /run/secrets/kv-users
  read_only: true

x-offsite: &offsite
  <<: *node
  profiles: [offsite]
  image: simple-kv-offsite
  depends_on: [kv-node1, kv-node2, kv-node3] # a new volume gets its owner from their image
  healthcheck:
    disable: true

x-offsite-environment: &offsite-environment
  OFFSITE_REMOTE: ${OFFSITE_REMOTE:-}
  OFFSITE_PERIOD: ${OFFSITE_PERIOD:-15}
  OFFSITE_FILE: /offsite/on/copied # the image's KV_OFFSITE_FILE
  RCLONE_CONFIG: /run/secrets/rclone.conf

x-rclone: &rclone
  type: bind
  source: ${OFFSITE_CONFIG_FILE:-./rclone.conf}
  target: /run/secrets/rclone.conf
  read_only: true

# Here a node reads the time of its last off-site copy. The volume is in memory, and empty without the profile.
x-offsite-volume: &offsite-volume
  driver_opts:
    type: tmpfs
    device: tmpfs
    o: size=16m,mode=1777

services:
  # The only one with `build`, so that `docker-compose build` builds the one image once.
  kv-node1:
    <<: *node
    build:
      context: .
      args:
        BASE_IMAGE: ${BASE_IMAGE:-debian:bookworm-slim}
    container_name: simple-kv-node1
    environment:
      <<: *environment
      KV_NAME: node1
      KV_ADVERTISE: simple-kv-node1:8080
      KV_LEADER_PUBLISH: ${KV_LEADER_HOST:-127.0.0.1}:8071
    ports:
      - "${KV_PUBLISH:-127.0.0.1}:8071:6379"
      - "${KV_PUBLISH:-127.0.0.1}:8081:8080"
      - "${KV_PUBLISH:-127.0.0.1}:8091:8090"
    volumes:
      - node1-data:/data
      - node1-offsite:/offsite:ro
      - started:/started
      - *password
      - *client-password
      - *acl
      - *users

  kv-node2:
    <<: *node
    container_name: simple-kv-node2
    environment:
      <<: *environment
      KV_NAME: node2
      KV_ADVERTISE: simple-kv-node2:8080
      KV_LEADER_PUBLISH: ${KV_LEADER_HOST:-127.0.0.1}:8072
    ports:
      - "${KV_PUBLISH:-127.0.0.1}:8072:6379"
      - "${KV_PUBLISH:-127.0.0.1}:8082:8080"
      - "${KV_PUBLISH:-127.0.0.1}:8092:8090"
    volumes:
      - node2-data:/data
      - node2-offsite:/offsite:ro
      - started:/started
      - *password
      - *client-password
      - *acl
      - *users

  kv-node3:
    <<: *node
    container_name: simple-kv-node3
    environment:
      <<: *environment
      KV_NAME: node3
      KV_ADVERTISE: simple-kv-node3:8080
      KV_LEADER_PUBLISH: ${KV_LEADER_HOST:-127.0.0.1}:8073
    ports:
      - "${KV_PUBLISH:-127.0.0.1}:8073:6379"
      - "${KV_PUBLISH:-127.0.0.1}:8083:8080"
      - "${KV_PUBLISH:-127.0.0.1}:8093:8090"
    volumes:
      - node3-data:/data
      - node3-offsite:/offsite:ro
      - started:/started
      - *password
      - *client-password
      - *acl
      - *users

  # Neither of these two asks for a password, so they are published only on 127.0.0.1. For Docker before version 28, see
  # docs/reference/security.md.
  prometheus:
    <<: *node
    profiles: [monitoring]
    image: simple-kv-prometheus
    build:
      context: docker/monitoring
      args:
        BASE_IMAGE: ${BASE_IMAGE:-debian:bookworm-slim}
    container_name: simple-kv-prometheus
    healthcheck:
      disable: true
    ports:
      - "127.0.0.1:9090:9090"
    volumes:
      - ./docker/monitoring:/etc/prometheus:ro
      - type: bind
        source: ${KV_METRICS_PASSWORD_FILE:-/dev/null}
        target: /run/secrets/metrics-password
        read_only: true

  grafana:
    profiles: [monitoring]
    image: grafana/grafana:12.4.11
    container_name: simple-kv-grafana
    restart: unless-stopped
    logging: *logging
    networks:
      - kv-cluster
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true" # to look, not to change anything
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/provisioning/dashboards/simple-kv.json
    ports:
      - "127.0.0.1:3000:3000"
    volumes:
      - ./docker/monitoring/grafana/datasources:/etc/grafana/provisioning/datasources:ro
      - ./docker/monitoring/grafana/dashboards:/etc/grafana/provisioning/dashboards:ro

  # A load balancer, at localhost:8080, and at 8070 for the leader ports: docker-compose --profile balanced up -d
  kv-balancer:
    <<: *node
    profiles: [balanced]
    image: simple-kv-balancer
    build:
      context: docker/haproxy
      args:
        BASE_IMAGE: ${BASE_IMAGE:-debian:bookworm-slim}
    container_name: simple-kv-balancer
    # HAProxy uses a node before its first check has ended. If the node had no network yet, this check
    # would fail late, and close the connections of the first clients.
    depends_on: [kv-node1, kv-node2, kv-node3]
    healthcheck:
      disable: true
    environment: # like the nodes, it refuses other machines unless one of these is set
      KV_PUBLISH: ${KV_PUBLISH:-127.0.0.1}
      KV_PASSWORD_FILE: ${KV_PASSWORD_FILE:-}
    ports:
      - "${KV_PUBLISH:-127.0.0.1}:8070:6379"
      - "${KV_PUBLISH:-127.0.0.1}:8080:8080"

  # If the nodes have a password, the gateway needs a login: set KV_GATEWAY_USER and KV_GATEWAY_PASSWORD_FILE.
  kv-gateway:
    <<: *node
    profiles: [gateway]
    container_name: simple-kv-gateway
    depends_on: [kv-node1, kv-node2, kv-node3]
    environment:
      KV_GATEWAY: simple-kv-node1:6379,simple-kv-node2:6379,simple-kv-node3:6379
      KV_GATEWAY_USER: ${KV_GATEWAY_USER:-}
      KV_GATEWAY_PASSWORD_FILE: /run/secrets/kv-gateway-password
      KV_PUBLISH: ${KV_PUBLISH:-127.0.0.1}
    ports:
      - "${KV_PUBLISH:-127.0.0.1}:8079:6379"
    volumes:
      - type: bind
        source: ${KV_GATEWAY_PASSWORD_FILE:-/dev/null}
        target: /run/secrets/kv-gateway-password
        read_only: true

  kv-offsite1:
    <<: *offsite
    build:
      context: docker
      dockerfile: offsite/Dockerfile
      args:
        BASE_IMAGE: ${BASE_IMAGE:-debian:bookworm-slim}
    container_name: simple-kv-offsite1
    environment:
      <<: *offsite-environment
      OFFSITE_NODE: node1
    volumes:
      - node1-data:/data:ro
      - node1-offsite:/offsite
      - *rclone

  kv-offsite2:
    <<: *offsite
    container_name: simple-kv-offsite2
    environment:
      <<: *offsite-environment
      OFFSITE_NODE: node2
    volumes:
      - node2-data:/data:ro
      - node2-offsite:/offsite
      - *rclone

  kv-offsite3:
    <<: *offsite
    container_name: simple-kv-offsite3
    environment:
      <<: *offsite-environment
      OFFSITE_NODE: node3
    volumes:
      - node3-data:/data:ro
      - node3-offsite:/offsite
      - *rclone

networks:
  kv-cluster:
    name: simple-kv_kv-cluster
    driver: bridge
    ipam:
      config:
        # "Pool overlaps with other one": set KV_SUBNET, as described above.
        - subnet: ${KV_SUBNET:-172.20.0.0/16}

# Each node's data: its journal and snapshots. It stays when the containers are removed
# (docker-compose down); docker-compose down -v removes it too.
volumes:
  node1-data:
    name: simple-kv_node1-data
  node2-data:
    name: simple-kv_node2-data
  node3-data:
    name: simple-kv_node3-data
  started: # an empty file for each node that has ever started
    name: simple-kv_started
  node1-offsite:
    <<: *offsite-volume
    name: simple-kv_node1-offsite
  node2-offsite:
    <<: *offsite-volume
    name: simple-kv_node2-offsite
  node3-offsite:
    <<: *offsite-volume
    name: simple-kv_node3-offsite
