# The values with which scripts/chart.sh renders kubernetes.yaml from the chart.
image: {repository: registry.example.org/polylog, tag: VERSION}
existingSecret: polylog
