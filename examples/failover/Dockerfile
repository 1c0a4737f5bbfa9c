# Debian's release decides PostgreSQL's major version. Another one cannot read the members' volumes.
ARG BASE=debian:13-slim
FROM $BASE

ARG PACKAGES="postgresql patroni python3-etcd etcd-server etcd-client haproxy curl locales"
RUN dpkg --status $PACKAGES >/dev/null 2>&1 || { \
        apt-get update && \
        DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends $PACKAGES && \
        rm -rf /var/lib/apt/lists/* /var/lib/postgresql/*; }

# The user has a fixed id, so that it still owns its volumes and secrets after a new build.
COPY bin/ /usr/local/bin/
RUN chmod 755 /usr/local/bin /usr/local/bin/db-* && \
    ln -s /usr/lib/postgresql/*/bin/* /usr/local/bin/ && \
    localedef --inputfile=en_US --charmap=UTF-8 en_US.UTF-8 && \
    useradd --uid 5432 --create-home db && \
    install -d -o db -g db -m 700 /data /dumps /run/postgresql
USER db
ENV LANG=C.UTF-8 PGUSER=postgres PATRONICTL_CONFIG_FILE=/etc/patroni.yml
