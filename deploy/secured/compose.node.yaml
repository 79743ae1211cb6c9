# Runs one node with TLS on every port and a password. The environment contains no secrets.
#   deploy/secured/prepare
#   docker compose -f deploy/secured/compose.node.yaml up -d --build
#   REDISCLI_AUTH=$(cat deploy/secured/secrets/password) \
#     redis-cli -p 7654 --tls --cacert deploy/secured/secrets/ca.crt PING
services:
  loomcache:
    image: loomcache:1.0
    build: ../..
    restart: unless-stopped
    stop_grace_period: 60s
    read_only: true
    user: "7654:7654"
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    # The settings are environment variables, so that the image's health check can read them too.
    environment:
      LOOMCACHE_SERVER_ALLOW_OPEN: "false"
      LOOMCACHE_SERVER_REQUIREPASS_FILE: /run/secrets/password
      LOOMCACHE_SERVER_PERSISTENCE_ENABLED: "true"
      LOOMCACHE_AUDIT_DIR: /var/lib/loomcache/audit
      LOOMCACHE_TLS_CLIENTS: "on"
      LOOMCACHE_TLS_HTTP: "on"
      LOOMCACHE_TLS_CERT_FILE: /etc/loomcache-tls/tls.crt
      LOOMCACHE_TLS_KEY_FILE: /etc/loomcache-tls/tls.key
      LOOMCACHE_TLS_CA_FILE: /etc/loomcache-tls/ca.crt
      LOOMCTL_CACERT: /etc/loomcache-tls/ca.crt
      LOOMCTL_PASSWORD_FILE: /run/secrets/password
    secrets: [password]
    ports: ["7654:7654", "127.0.0.1:9090:9090", "127.0.0.1:8080:8080"]
    volumes:
      - wal:/var/lib/loomcache/wal
      - audit:/var/lib/loomcache/audit
      # The directory is mounted instead of three secrets, so that the node sees and reloads
      # replaced files.
      - ./secrets/loomcache:/etc/loomcache-tls:ro

secrets:
  password: {file: ./secrets/password}

volumes:
  wal:
  audit:
