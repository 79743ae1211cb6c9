# This image stands in for alpine, whose tar is also that of BusyBox. It needs no image registry.
FROM debian:trixie-slim
RUN apt-get update && apt-get install -y busybox && ln -s /usr/bin/busybox /usr/local/bin/tar
