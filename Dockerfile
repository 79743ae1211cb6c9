# The image of one node: docker build -t loomcache:1.0 . && docker run -p 7654:7654 loomcache:1.0
# Other bases: --build-arg DEBIAN=debian:bookworm-slim
ARG DEBIAN=debian:trixie-slim

FROM ${DEBIAN} AS build
WORKDIR /src
# The packages are a layer of their own: only a change in scripts/ installs them again.
COPY scripts/setup scripts/apt.sh scripts/
RUN scripts/setup build
COPY . .
RUN cmake --preset release && cmake --build build/release
RUN cd build/release && \
    ../../scripts/check-hardening loomcache loomctl loomcache-check plugins/*.so
RUN deploy/docker/stage build/release /stage

FROM ${DEBIAN}
LABEL org.opencontainers.image.title="LoomCache" \
      org.opencontainers.image.description="A cache that speaks the Redis protocol" \
      org.opencontainers.image.licenses="Apache-2.0"
# Numbers and not names below, so that an orchestrator can see that it is not root.
RUN groupadd --gid 7654 loomcache && \
    useradd --uid 7654 --gid 7654 --no-create-home --home-dir /var/lib/loomcache \
        --shell /usr/sbin/nologin loomcache && \
    install -d -o 7654 -g 7654 -m 0750 /var/lib/loomcache /var/lib/loomcache/wal \
        /var/lib/loomcache/audit
COPY --from=build /stage/ /

# Inside a container, localhost reaches nobody: clients, health and metrics are on every address,
# and without a password that needs allow_open (the node warns once as it starts). Who can connect
# is then decided by which ports are published and by the network. On a network that is not trusted,
# set LOOMCACHE_SERVER_REQUIREPASS.
# Every other key is LOOMCACHE_<SECTION>_<KEY> in the same way.
ENV LOOMCACHE_SERVER_BIND=* \
    LOOMCACHE_SERVER_ALLOW_OPEN=true \
    LOOMCACHE_HEALTH_BIND=* \
    LOOMCACHE_EXPORTER_PROMETHEUS_BIND=* \
    LOOMCACHE_PERSISTENCE_DIR=/var/lib/loomcache/wal
# A setting of a disabled plugin stops the start. These defaults of the image are ignored instead.
ENV LOOMCACHE_PLUGINS_OPTIONAL_VARIABLES=\
LOOMCACHE_HEALTH_BIND,LOOMCACHE_EXPORTER_PROMETHEUS_BIND,LOOMCACHE_PERSISTENCE_DIR

# That user has no capabilities; and the node forbids itself new privileges and installs a seccomp
# filter, whatever the runtime is told (server.sandbox).
USER 7654:7654
WORKDIR /var/lib/loomcache
# Written only with LOOMCACHE_SERVER_PERSISTENCE_ENABLED=true or LOOMCACHE_NODES. An audit record
# needs a volume of its own; the rest may be read-only (docker run --read-only). A volume that is
# empty takes this folder's owner.
VOLUME /var/lib/loomcache/wal
EXPOSE 7654 8080 9090
# An orderly stop in eight phases; docker stop waits 10 s by default: give it 30.
STOPSIGNAL SIGTERM
# Probes the health port, or the client port if the monitoring plugin is disabled. The probe reads
# only the environment. If a file or the command line changes the port or disables monitoring, give
# the same arguments to the probe (--health-cmd).
HEALTHCHECK --interval=10s --timeout=3s --start-period=5s --retries=3 \
    CMD ["/usr/local/bin/loomcache", "--healthcheck"]
ENTRYPOINT ["/usr/local/bin/loomcache"]
