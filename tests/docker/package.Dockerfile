# This image installs and purges the package without systemd, and then installs systemd.
# test_debian_package.py provides the package as the build context.
ARG DEBIAN=debian:trixie-slim
FROM ${DEBIAN}
COPY loomcache.deb /
# Its libraries stay.
RUN apt-get update && apt-get install -y --no-install-recommends /loomcache.deb && \
    loomcache --check-config /etc/loomcache/loomcache.ini && \
    apt-get remove -y loomcache && test -f /etc/loomcache/loomcache.ini && \
    apt-get purge -y loomcache && \
    test -z "$(find / -xdev -name '*loomcache*' ! -path '/proc/*' ! -path /loomcache.deb)"
RUN apt-get install -y --no-install-recommends systemd && rm -f /usr/sbin/policy-rc.d
# The command line as systemd sees it: for a machine with control groups of the first version.
ENV container=docker \
    SYSTEMD_PROC_CMDLINE="systemd.unified_cgroup_hierarchy=0 SYSTEMD_CGROUP_ENABLE_LEGACY_FORCE=1"
CMD ["/lib/systemd/systemd"]
