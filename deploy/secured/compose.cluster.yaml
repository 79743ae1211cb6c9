# Runs three nodes with TLS on every port, a client password and a cluster secret. Each node has a
# certificate for its own name.
#   deploy/secured/prepare
#   docker compose -f deploy/secured/compose.cluster.yaml up -d --build
#   docker compose -f deploy/secured/compose.cluster.yaml exec loomcache-node1 loomctl cluster status

x-node: &node
  image: loomcache:1.0
  build: ../..
  restart: unless-stopped
  stop_grace_period: 60s
  read_only: true
  user: "7654:7654"
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  secrets: [password, cluster-secret]

x-environment: &environment
  # A node can join only if it is listed here and its certificate contains its name.
  LOOMCACHE_NODES: >-
    loomcache-node1=loomcache-node1:7654,
    loomcache-node2=loomcache-node2:7654,
    loomcache-node3=loomcache-node3:7654
  LOOMCACHE_SERVER_ALLOW_OPEN: "false"
  LOOMCACHE_SERVER_REQUIREPASS_FILE: /run/secrets/password
  LOOMCACHE_CLUSTER_SECRET_FILE: /run/secrets/cluster-secret
  LOOMCACHE_TLS_CLIENTS: "on"
  LOOMCACHE_TLS_PEERS: "on"
  LOOMCACHE_TLS_HTTP: "on"
  LOOMCACHE_TLS_CERT_FILE: /etc/loomcache-tls/tls.crt
  LOOMCACHE_TLS_KEY_FILE: /etc/loomcache-tls/tls.key
  LOOMCACHE_TLS_CA_FILE: /etc/loomcache-tls/ca.crt
  LOOMCTL_CACERT: /etc/loomcache-tls/ca.crt
  LOOMCTL_PASSWORD_FILE: /run/secrets/password

services:
  loomcache-node1:
    <<: *node
    environment:
      <<: *environment
      LOOMCACHE_NODE_ID: loomcache-node1
    ports: ["7654:7654", "127.0.0.1:9090:9090", "127.0.0.1:8080:8080"]
    volumes: ["wal1:/var/lib/loomcache/wal", "./secrets/loomcache-node1:/etc/loomcache-tls:ro"]

  loomcache-node2:
    <<: *node
    environment:
      <<: *environment
      LOOMCACHE_NODE_ID: loomcache-node2
    ports: ["7655:7654", "127.0.0.1:9091:9090", "127.0.0.1:8081:8080"]
    volumes: ["wal2:/var/lib/loomcache/wal", "./secrets/loomcache-node2:/etc/loomcache-tls:ro"]

  loomcache-node3:
    <<: *node
    environment:
      <<: *environment
      LOOMCACHE_NODE_ID: loomcache-node3
    ports: ["7656:7654", "127.0.0.1:9092:9090", "127.0.0.1:8082:8080"]
    volumes: ["wal3:/var/lib/loomcache/wal", "./secrets/loomcache-node3:/etc/loomcache-tls:ro"]

secrets:
  password: {file: ./secrets/password}
  cluster-secret: {file: ./secrets/cluster-secret}

volumes:
  wal1:
  wal2:
  wal3:
