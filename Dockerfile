# Builds the image of one LoomCache node. See docs/guides/docker.md.
#   docker build -t loomcache:1.0 . && docker run -p 7654:7654 loomcache:1.0
# For an image that replaces redis or valkey/valkey, add --target redis.
# For an image that replaces memcached, add --target memcached.
# For an image that builds plugins, add --target sdk. See docs/plugins/deploying.md.
# For Debian 12, add --build-arg DEBIAN=debian:bookworm-slim.
# For profile-guided optimization, add --build-arg PGO=on. The build then takes twice as long.
ARG DEBIAN=debian:trixie-slim

FROM ${DEBIAN} AS toolchain
WORKDIR /src
# The dependencies have their own layer, which is rebuilt only when these two scripts change.
# They include libjs-chart.js, which the build embeds in the web console. Debian has no
# GCC 16, so they include Clang 22.
ENV PATH=/src/build/tools/toolchain/bin:$PATH
COPY scripts/setup scripts/apt.sh scripts/
RUN scripts/setup package

FROM toolchain AS build
COPY . .
# Naming the chart library makes the build fail if the file is missing.
# The image contains stripped programs, so debug information would only slow down the build.
ARG PGO=off
RUN set -- -D CMAKE_C_FLAGS_RELEASE="-O3 -fno-plt" \
        -D LOOM_CHART_JS=/usr/share/javascript/chart.js/chart.min.js && \
    case $PGO in \
    off) cmake --preset release "$@" && cmake --build build/release ;; \
    on) scripts/setup pgo && scripts/build-pgo build/release "$@" ;; \
    *) echo "PGO=$PGO: expected on or off" >&2 && exit 2 ;; \
    esac
RUN cd build/release && \
    ../../scripts/check-hardening loomcache loomctl loomcache-check loomcache-launcher plugins/*.so
RUN deploy/docker/stage build/release /stage

# This target has the Debian of the other targets, so a plugin that it builds runs in them.
FROM toolchain AS sdk
LABEL org.opencontainers.image.title="LoomCache" \
      org.opencontainers.image.description="The headers and tools that build a LoomCache plugin" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=build /stage/files/ /stage/sdk/ /
WORKDIR /plugin

# The console has its own copy of the files of Chart.js.
FROM ${DEBIAN} AS libraries
COPY --from=build /stage/depends /tmp/
RUN apt-get update && DEBIAN_FRONTEND=noninteractive apt-get satisfy -y --no-install-recommends \
        -o DPkg::Options::='--path-exclude=/usr/share/javascript/*' "$(cat /tmp/depends)" && \
    rm -rf /tmp/depends /var/lib/apt/lists/* /var/cache/debconf/*-old /var/lib/dpkg/*-old

# All targets share this stage. As one layer, it does not carry the files that apt has replaced,
# such as the older OpenSSL of the base image.
FROM scratch AS runtime
COPY --from=libraries / /

# This target follows the conventions of the official images of Redis and Valkey.
FROM runtime AS redis
LABEL org.opencontainers.image.title="LoomCache" \
      org.opencontainers.image.description="LoomCache, which starts like redis-server" \
      org.opencontainers.image.licenses="Apache-2.0"
# Health checks need the client under both names. Debian 12 has no Valkey. Any user can write to a
# new volume, so that a service can choose its user. Like Alpine's sh, and unlike dash, bash
# replaces itself with the server in "sh -c 'redis-server ...'", so that the server gets SIGTERM.
RUN groupadd --system --gid 999 redis && groupadd --system --non-unique --gid 999 valkey && \
    for name in redis valkey; do \
        useradd --system --non-unique --uid 999 --gid 999 --home-dir /data \
            --shell /usr/sbin/nologin $name || exit; \
    done && \
    apt-get update && \
    if apt-cache show valkey-tools >/dev/null 2>&1; then tools=valkey; else tools=redis; fi && \
    apt-get install -y --no-install-recommends $tools-tools && rm -rf /var/lib/apt/lists/* && \
    for name in redis valkey; do \
        ln -s /usr/bin/$tools-cli /usr/local/bin/$name-cli && \
        ln -s loomcache-launcher /usr/local/bin/$name-server || exit; \
    done && \
    install -d -o redis -g redis -m 1777 /data && ln -sf bash /bin/sh
COPY --from=build /stage/files/ /
COPY deploy/docker/redis-entrypoint /usr/local/bin/docker-entrypoint.sh
# The launcher takes this for a default of "protected-mode no", which a directive can override.
ENV LOOMCACHE_SERVER_ALLOW_OPEN=true
WORKDIR /data
VOLUME /data
EXPOSE 6379
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["redis-server"]

# This target follows the conventions of the official image of memcached.
FROM runtime AS memcached
LABEL org.opencontainers.image.title="LoomCache" \
      org.opencontainers.image.description="LoomCache, which starts like memcached" \
      org.opencontainers.image.licenses="Apache-2.0"
# Services write their SASL files to the home directory. For bash, see the target redis. Health
# checks need nc.
RUN apt-get update && apt-get install -y --no-install-recommends netcat-openbsd && \
    rm -rf /var/lib/apt/lists/* && \
    groupadd --gid 11211 memcache && \
    useradd --uid 11211 --gid 11211 --create-home --shell /usr/sbin/nologin memcache && \
    ln -s loomcache-launcher /usr/local/bin/memcached && ln -sf bash /bin/sh
COPY --from=build /stage/files/ /
COPY deploy/docker/memcached-nc /usr/local/bin/nc
COPY deploy/docker/memcached-entrypoint /usr/local/bin/docker-entrypoint.sh
USER 11211:11211
EXPOSE 11211
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["memcached"]

# The last stage is the default target.
FROM runtime
LABEL org.opencontainers.image.title="LoomCache" \
      org.opencontainers.image.description="A cache that speaks the Redis protocol" \
      org.opencontainers.image.licenses="Apache-2.0"
# The directories belong to group 0, so that a container can also run with an arbitrary user id.
RUN groupadd --gid 7654 loomcache && \
    useradd --uid 7654 --gid 7654 --no-create-home --home-dir /var/lib/loomcache \
        --shell /usr/sbin/nologin loomcache && \
    install -d -o 7654 -g 0 -m 0770 /var/lib/loomcache /var/lib/loomcache/wal \
        /var/lib/loomcache/audit
COPY --from=build /stage/files/ /

# A container's loopback interface is unreachable from outside, so all ports listen on every
# address. Without a password this requires allow_open, and the node logs a warning at startup. Only
# the published ports and the network then restrict access. On an untrusted network, set
# LOOMCACHE_SERVER_REQUIREPASS, and set allow_open to false so that a cluster requires a secret.
# Every other setting is available as LOOMCACHE_<SECTION>_<KEY>.
ENV LOOMCACHE_SERVER_BIND=* \
    LOOMCACHE_SERVER_ALLOW_OPEN=true \
    LOOMCACHE_HEALTH_BIND=* \
    LOOMCACHE_EXPORTER_PROMETHEUS_BIND=* \
    LOOMCACHE_PERSISTENCE_DIR=/var/lib/loomcache/wal
# The node normally refuses a setting of a disabled plugin. It ignores these variables instead.
ENV LOOMCACHE_PLUGINS_OPTIONAL_VARIABLES=\
LOOMCACHE_HEALTH_BIND,LOOMCACHE_EXPORTER_PROMETHEUS_BIND,LOOMCACHE_PERSISTENCE_DIR

# There is no USER, because the entry point must be root to take over a new volume. It then runs the
# node as the user 7654, without capabilities. The node also installs its own seccomp filter
# (server.sandbox), regardless of the container runtime's options.
WORKDIR /var/lib/loomcache
# The node writes to this volume only with LOOMCACHE_SERVER_PERSISTENCE_ENABLED=true or
# LOOMCACHE_NODES. An audit log needs its own volume. The rest of the file system can be read-only
# (docker run --read-only). An empty volume inherits the owner of this directory.
VOLUME /var/lib/loomcache/wal
EXPOSE 7654 8080 9090
# SIGTERM starts a graceful shutdown. docker stop waits only 10 s by default, so use --time=30.
STOPSIGNAL SIGTERM
# The health check queries the health port, or the client port if the monitoring plugin is disabled.
# It reads only the environment. If a file or the command line changes the port or disables
# monitoring, pass the same arguments to the check with --health-cmd.
HEALTHCHECK --interval=10s --timeout=3s --start-period=5s --retries=3 \
    CMD ["/usr/local/libexec/loomcache-entrypoint", "--healthcheck"]
ENTRYPOINT ["/usr/local/libexec/loomcache-entrypoint"]
