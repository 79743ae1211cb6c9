# Runs a three-node cluster on one machine, for evaluation and tests. See docs/guides/docker.md.
#   docker compose up -d --build
#   docker compose --profile monitoring up -d      (adds Prometheus on port 9095)
#   docker compose down                            (add -v to delete the data too)
# The nodes discover each other through the DNS name `loomcache`, which resolves to all three.

x-node: &node
  image: loomcache:1.0
  build: .
  restart: unless-stopped
  # This exceeds the time limits of all shutdown phases together. See docs/guides/installation.md.
  stop_grace_period: 60s
  # Without capabilities, the entry point cannot change to this user itself.
  user: "7654:7654"
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  networks:
    default:
      aliases: [loomcache]

x-environment: &environment
  LOOMCACHE_SERVER_PERSISTENCE_ENABLED: "true"
  LOOMCACHE_CLUSTER_ENABLED: "true"
  LOOMCACHE_CLUSTER_EXPECT: "3"
  LOOMCACHE_CLUSTER_PORT: "17654"
  LOOMCACHE_DISCOVERY_PLUGIN: dns
  LOOMCACHE_DISCOVERY_DNS_NAME: loomcache
  # Docker's DNS server has no SRV records, so discovery uses A records.
  LOOMCACHE_DISCOVERY_DNS_SERVICE: ""
  LOOMCACHE_DISCOVERY_DNS_FAMILY: ipv4
  LOOMCACHE_DISCOVERY_DNS_MAX_REFRESH: 5s

services:
  loomcache-node1:
    <<: *node
    container_name: loomcache-node1
    hostname: loomcache-node1
    environment:
      <<: *environment
      LOOMCACHE_NODE_ID: loomcache-node1
      LOOMCACHE_CLUSTER_HOST: loomcache-node1
    ports: ["7654:7654", "9090:9090", "8080:8080"]
    volumes: ["wal1:/var/lib/loomcache/wal"]

  loomcache-node2:
    <<: *node
    container_name: loomcache-node2
    hostname: loomcache-node2
    environment:
      <<: *environment
      LOOMCACHE_NODE_ID: loomcache-node2
      LOOMCACHE_CLUSTER_HOST: loomcache-node2
    ports: ["7655:7654", "9091:9090", "8081:8080"]
    volumes: ["wal2:/var/lib/loomcache/wal"]

  loomcache-node3:
    <<: *node
    container_name: loomcache-node3
    hostname: loomcache-node3
    environment:
      <<: *environment
      LOOMCACHE_NODE_ID: loomcache-node3
      LOOMCACHE_CLUSTER_HOST: loomcache-node3
    ports: ["7656:7654", "9092:9090", "8082:8080"]
    volumes: ["wal3:/var/lib/loomcache/wal"]

  prometheus:
    profiles: [monitoring]
    image: prom/prometheus
    command: ["--config.file=/etc/loomcache/prometheus.yml"]
    ports: ["9095:9090"]
    volumes:
      - ./deploy/prometheus.yml:/etc/loomcache/prometheus.yml:ro
      - ./deploy/prometheus:/etc/loomcache/prometheus:ro

networks:
  default:
    # The name is fixed, because docs/guides/docker.md uses it in commands.
    name: loomcache_default

# The names are fixed, because the backup commands in docs/guides/backup-restore.md use them.
volumes:
  wal1: {name: loomcache-wal-1}
  wal2: {name: loomcache-wal-2}
  wal3: {name: loomcache-wal-3}
