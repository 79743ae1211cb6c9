# Runs one LoomCache node in front of PostgreSQL, for evaluation. See README.md.
services:
  postgres:
    image: postgres:17
    environment:
      POSTGRES_PASSWORD: example
    volumes:
      - ./schema.sql:/docker-entrypoint-initdb.d/schema.sql:ro
      - database:/var/lib/postgresql/data
    healthcheck:
      # The server accepts TCP connections only after it has run schema.sql.
      test: [CMD, pg_isready, --host=127.0.0.1, --username=postgres]
      interval: 2s
      retries: 30

  loomcache:
    image: loomcache:1.0
    build: ../..
    command: [/etc/loomcache/loomcache.ini]
    depends_on:
      postgres:
        condition: service_healthy
    stop_grace_period: 60s
    ports: ["127.0.0.1:7654:7654"]
    volumes:
      - ./loomcache.ini:/etc/loomcache/loomcache.ini:ro
      - wal:/var/lib/loomcache/wal

volumes:
  database:
  wal:
