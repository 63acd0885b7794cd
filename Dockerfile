# Packs the static binary that make has built. Nothing is downloaded. See docs/operate/containers.md.
#
#   make image                                  # for amd64 and arm64, on any system
#   make build && docker build -t polylog .     # for this machine, on Linux
FROM scratch
ARG BINARY=bin/polylog
ARG VERSION=unknown
LABEL org.opencontainers.image.title="Polylog" \
      org.opencontainers.image.description="One broker for AMQP, Kafka, MQTT and STOMP" \
      org.opencontainers.image.source="https://github.com/polylog-broker/polylog" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}"
# This brings the public root certificates, the links to the binary, and /data, which every user may write to.
# The default user is root, who owns older volumes.
COPY bin/image/root/ /
COPY ${BINARY} /polylog
# 5672 AMQP, 9092 Kafka, 1883 MQTT, 15672 management API, metrics and health, 7000 between the nodes of a cluster.
# STOMP is off, so its usual ports 61613 and 15674 are not exposed.
EXPOSE 5672 9092 1883 15672 7000
VOLUME /data
ENV POLYLOG_DATA=/data POLYLOG_KAFKA_LISTEN=:9092 POLYLOG_MQTT_LISTEN=:1883 POLYLOG_HTTP_LISTEN=:15672 POLYLOG_CONTAINER_GUESS=true
# A service's own check inherits these options, and a start period would hide its failures. So this check waits by itself,
# which gives a node ten minutes to replay its log.
HEALTHCHECK --interval=5s --timeout=110s --retries=6 CMD ["/polylog", "ready", "--wait=100s"]
ENTRYPOINT ["/polylog"]
CMD ["serve"]
