# Three nodes that are one broker: docker compose up
#
# From this machine: AMQP at 5672, 5673, 5674 (users: see POLYLOG_USERS), Kafka at localhost:9092,
# MQTT at 1884, 1885, 1886 (same users), `polylog cluster status` with --http 127.0.0.1:15672.
# From a container: n1:5672, n1:9092 and n1:1883, or n2 or n3. Add an application under services:
#
#   app:
#     image: your-application
#     environment:
#       KAFKA_BROKERS: n1:9092,n2:9092,n3:9092
#       AMQP_URL: amqp://guest:guest@n1:5672/
#     depends_on: {n1: {condition: service_healthy}}
x-node: &node
  image: polylog
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 45s
  read_only: true
  cap_drop: [ALL]
  environment: &environment
    POLYLOG_CLUSTER_LISTEN: ":7000"
    POLYLOG_CLUSTER_SEEDS: n1:7000,n2:7000,n3:7000
    # The first node to start writes a random secret to this file. The variable overrides it.
    POLYLOG_CLUSTER_SECRET_FILE: /secret/cluster
    POLYLOG_CLUSTER_SECRET: ${POLYLOG_CLUSTER_SECRET:-}
    # Set this to false while you replace the nodes of a cluster that does not encrypt yet.
    POLYLOG_CLUSTER_TLS: ${POLYLOG_CLUSTER_TLS:-true}
    # Kafka clients are told the addresses of the listener that they came by. During an upgrade, older nodes tell the first one's.
    POLYLOG_KAFKA_LISTEN: external://:9192,internal://:9092
    # guest may log in from other machines here, which the nodes of this network are to each other. Give it a password of your own.
    POLYLOG_USERS: '[{name: guest, password: guest, loopback_only: false}]'
    # Remove this line once your Kafka clients log in.
    POLYLOG_KAFKA_ANONYMOUS: all

services:
  n1:
    <<: *node
    build: {context: ., dockerfile: Dockerfile.source} # for all nodes, if the image is missing
    hostname: n1
    environment:
      <<: *environment
      POLYLOG_NODE: n1
      POLYLOG_CLUSTER_ADVERTISE: n1:7000
      POLYLOG_KAFKA_ADVERTISE: external://localhost:9092,internal://n1:9092
    ports: ["127.0.0.1:5672:5672", "127.0.0.1:9092:9192", "127.0.0.1:1884:1883", "127.0.0.1:15672:15672"]
    volumes: ["n1:/data", "secret:/secret"]
  n2:
    <<: *node
    hostname: n2
    environment:
      <<: *environment
      POLYLOG_NODE: n2
      POLYLOG_CLUSTER_ADVERTISE: n2:7000
      POLYLOG_KAFKA_ADVERTISE: external://localhost:9093,internal://n2:9092
    ports: ["127.0.0.1:5673:5672", "127.0.0.1:9093:9192", "127.0.0.1:1885:1883", "127.0.0.1:15673:15672"]
    volumes: ["n2:/data", "secret:/secret"]
  n3:
    <<: *node
    hostname: n3
    environment:
      <<: *environment
      POLYLOG_NODE: n3
      POLYLOG_CLUSTER_ADVERTISE: n3:7000
      POLYLOG_KAFKA_ADVERTISE: external://localhost:9094,internal://n3:9092
    ports: ["127.0.0.1:5674:5672", "127.0.0.1:9094:9192", "127.0.0.1:1886:1883", "127.0.0.1:15674:15672"]
    volumes: ["n3:/data", "secret:/secret"]

volumes:
  n1:
  n2:
  n3:
  secret:
