# Three nodes that are one broker: make build && docker compose up --build
#
# From this machine: AMQP at 5672, 5673, 5674 (users: see POLYLOG_USERS), Kafka at 9092, 9093, 9094,
# MQTT at 1884, 1885, 1886 (same users), `polylog cluster status` with --http 127.0.0.1:15672.
x-node: &node
  build: .
  image: polylog
  restart: unless-stopped
  stop_grace_period: 45s
  environment: &environment
    POLYLOG_CLUSTER_LISTEN: ":7000"
    POLYLOG_CLUSTER_SEEDS: n1:7000,n2:7000,n3:7000
    POLYLOG_CLUSTER_SECRET: ${POLYLOG_CLUSTER_SECRET:-change-me}
    # guest may log in from other machines here, which the nodes of this network are to each other. Give it a password of your own.
    POLYLOG_USERS: '[{name: guest, password: guest, loopback_only: false}]'

services:
  n1:
    <<: *node
    hostname: n1
    environment:
      <<: *environment
      POLYLOG_NODE: n1
      POLYLOG_CLUSTER_ADVERTISE: n1:7000
      POLYLOG_KAFKA_LISTEN: ":9092"
      POLYLOG_KAFKA_ADVERTISE: localhost:9092
    ports: ["127.0.0.1:5672:5672", "127.0.0.1:9092:9092", "127.0.0.1:1884:1883", "127.0.0.1:15672:15672"]
    volumes: ["n1:/data"]
  n2:
    <<: *node
    hostname: n2
    environment:
      <<: *environment
      POLYLOG_NODE: n2
      POLYLOG_CLUSTER_ADVERTISE: n2:7000
      POLYLOG_KAFKA_LISTEN: ":9093"
      POLYLOG_KAFKA_ADVERTISE: localhost:9093
    ports: ["127.0.0.1:5673:5672", "127.0.0.1:9093:9093", "127.0.0.1:1885:1883", "127.0.0.1:15673:15672"]
    volumes: ["n2:/data"]
  n3:
    <<: *node
    hostname: n3
    environment:
      <<: *environment
      POLYLOG_NODE: n3
      POLYLOG_CLUSTER_ADVERTISE: n3:7000
      POLYLOG_KAFKA_LISTEN: ":9094"
      POLYLOG_KAFKA_ADVERTISE: localhost:9094
    ports: ["127.0.0.1:5674:5672", "127.0.0.1:9094:9094", "127.0.0.1:1886:1883", "127.0.0.1:15674:15672"]
    volumes: ["n3:/data"]

volumes:
  n1:
  n2:
  n3:
