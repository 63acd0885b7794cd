# One node with tiered storage, and SeaweedFS as its S3 server:
#
#   make image && docker compose -f deploy/compose-tiered.yml up
#
# From this machine: AMQP at 5672 and MQTT at 1883 (guest, guest), Kafka at localhost:9092, and the
# web page at http://127.0.0.1:15672/. Records move to the bucket once a partition has 4 MiB of them
# (tier.object_min) that are a minute old, so a few test messages stay on the local disk.
#
# Large writes to a direct topic go straight to the bucket, and the last command counts their bytes:
#
#   docker compose -f deploy/compose-tiered.yml exec polylog polylog topic create clicks remote.write=direct
#   seq -f '%01000.0f' 6000 | kcat -b localhost:9092 -P -t clicks -X linger.ms=100
#   docker compose -f deploy/compose-tiered.yml exec polylog polylog topic show clicks
#
# Both servers use this machine's disk, so this is a trial. A bucket that is to outlive the broker's
# disk belongs on another machine.
name: polylog-tiered

services:
  s3:
    image: &seaweedfs chrislusf/seaweedfs:4.18
    restart: unless-stopped
    user: "0"
    # The first start writes a random secret key, which the brokers read. S3_SECRET_KEY overrides it.
    entrypoint:
      - sh
      - -ec
      - |
        umask 077
        [ -s /secret/s3 ] || od -An -N24 -tx1 /dev/urandom | tr -d ' \n' > /secret/s3
        export AWS_SECRET_ACCESS_KEY="$${S3_SECRET_KEY:-$$(cat /secret/s3)}"
        exec weed "$$@"
      - weed
    command:
      - server
      - -dir=/data
      - -ip=s3
      - -ip.bind=0.0.0.0
      - -master.telemetry=false
      - -master.volumeSizeLimitMB=1024
      - -volume.max=0
      - -s3
    environment:
      AWS_ACCESS_KEY_ID: &access_key ${S3_ACCESS_KEY:-polylog}
      S3_SECRET_KEY: &secret_key ${S3_SECRET_KEY:-}
    volumes: ["s3:/data", "secret:/secret"]
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:8333/healthz"]
      interval: 2s
      retries: 30

  # Polylog does not create its bucket.
  bucket:
    image: *seaweedfs
    entrypoint: [sh, -c, "echo 's3.bucket.create -name records' | weed shell -master=s3:9333"]
    depends_on: {s3: {condition: service_healthy}}

  polylog:
    build: {context: .., dockerfile: Dockerfile.source}
    image: polylog
    pull_policy: never
    restart: unless-stopped
    stop_grace_period: 45s
    read_only: true
    cap_drop: [ALL]
    environment:
      POLYLOG_TIER_URL: s3://records/polylog
      POLYLOG_TIER_ENDPOINT: http://s3:8333
      POLYLOG_TIER_ACCESS_KEY: *access_key
      POLYLOG_TIER_SECRET_KEY: *secret_key
      POLYLOG_TIER_SECRET_KEY_FILE: /secret/s3
      POLYLOG_TIER_DEFAULT: "true"
      POLYLOG_TIER_LOCAL_TIME: 1m
      POLYLOG_KAFKA_LISTEN: external://:9192,internal://:9092
      POLYLOG_KAFKA_ADVERTISE: external://localhost:9092,internal://polylog:9092
      POLYLOG_USERS: '[{name: guest, password: guest, loopback_only: false}]'
      POLYLOG_KAFKA_ANONYMOUS: all # remove this line once your Kafka clients log in
    ports: ["127.0.0.1:5672:5672", "127.0.0.1:9092:9192", "127.0.0.1:1883:1883", "127.0.0.1:15672:15672"]
    volumes: ["polylog:/data", "secret:/secret:ro"]
    depends_on: {bucket: {condition: service_completed_successfully}}

volumes:
  s3:
  secret:
  polylog:
