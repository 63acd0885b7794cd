# A primary, a warm standby, and SeaweedFS as their S3 server (docs/operate/disaster-recovery.md):
#
#   make image && docker compose -f deploy/compose-standby.yml up -d
#
# From this machine: AMQP at 5672 and MQTT at 1883 (guest, guest), Kafka at localhost:9092, the web
# UI at http://127.0.0.1:15672/, and the standby's metrics at http://127.0.0.1:15692/metrics.
#
# To fail over, which gives the primary's ports to the promoted broker:
#
#   docker compose -f deploy/compose-standby.yml stop polylog standby
#   docker compose -f deploy/compose-standby.yml up --wait promoted
#   docker compose -f deploy/compose-standby.yml exec promoted polylog tier adopt -replace
#
# In production, the bucket and the standby belong at another site, and the standby's access key
# should be read-only.
name: polylog-standby

x-polylog: &polylog
  image: polylog
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 45s
  read_only: true
  cap_drop: [ALL]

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
    <<: *polylog
    build: {context: .., dockerfile: Dockerfile.source}
    environment: &settings
      POLYLOG_TIER_URL: s3://records/polylog
      POLYLOG_TIER_ENDPOINT: http://s3:8333
      POLYLOG_TIER_ACCESS_KEY: *access_key
      POLYLOG_TIER_SECRET_KEY: *secret_key
      POLYLOG_TIER_SECRET_KEY_FILE: /secret/s3
      POLYLOG_TIER_SNAPSHOT_INTERVAL: 10s
      POLYLOG_RESTORE_PUBLISH_DELAY: 8s
      POLYLOG_KAFKA_ADVERTISE: localhost:9092
      POLYLOG_USERS: '[{name: guest, password: guest, loopback_only: false}]'
      POLYLOG_KAFKA_ANONYMOUS: all # remove this line once your Kafka clients log in
    ports: &ports ["127.0.0.1:5672:5672", "127.0.0.1:9092:9092", "127.0.0.1:1883:1883", "127.0.0.1:15672:15672"]
    volumes: ["primary:/data", "secret:/secret:ro"]
    depends_on: {bucket: {condition: service_completed_successfully}}

  standby:
    <<: *polylog
    command: [tier, restore, -follow, -metrics, ":15692", /data]
    environment: *settings
    healthcheck: {disable: true} # the image's check asks a broker
    ports: ["127.0.0.1:15692:15692"]
    volumes: ["standby:/data", "secret:/secret:ro"]
    depends_on: {bucket: {condition: service_completed_successfully}}

  # It starts only when you name it.
  promoted:
    <<: *polylog
    profiles: [failover]
    environment: *settings
    ports: *ports
    volumes: ["standby:/data", "secret:/secret:ro"]

volumes:
  s3:
  secret:
  primary:
  standby:
