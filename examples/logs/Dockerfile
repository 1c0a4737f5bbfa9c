ARG BASE=debian:13-slim
FROM $BASE

ARG PACKAGES="rsyslog rsyslog-relp"
RUN dpkg --status $PACKAGES >/dev/null 2>&1 || { \
        apt-get update && \
        DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends $PACKAGES && \
        rm -rf /var/lib/apt/lists/*; }
COPY agent.conf store.conf /etc/logs/
COPY search expire /usr/local/bin/
