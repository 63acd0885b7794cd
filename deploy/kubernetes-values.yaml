# The values with which scripts/chart.sh renders kubernetes.yaml from the chart.
image: {repository: registry.example.org/polylog, tag: VERSION}
existingSecret: polylog
config:
  kafka:
    anonymous: auto # Clusters that run on this file may have Kafka clients without a login.
