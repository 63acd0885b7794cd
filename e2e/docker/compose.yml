# A service with settings for both RabbitMQ and Kafka.
services:
  broker:
    image: polylog
    environment:
      RABBITMQ_DEFAULT_USER: app
      RABBITMQ_DEFAULT_PASS: something-secret
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker:9092,HOST://localhost:29092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT
      KAFKA_NUM_PARTITIONS: 6
      KAFKA_PROCESS_ROLES: broker,controller
    ports: ["127.0.0.1:5672:5672", "127.0.0.1:29092:29092", "127.0.0.1:15672:15672"]
    volumes: ["messages:/data", "old:/var/lib/rabbitmq", "./advanced.config:/etc/rabbitmq/advanced.config:ro"]
    healthcheck:
      test: [CMD, rabbitmq-diagnostics, -q, ping]
      interval: 1s
      start_period: 1m
  app:
    image: polylog
    command: version
    depends_on:
      broker: {condition: service_healthy}
volumes:
  messages:
  old:
