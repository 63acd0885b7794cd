# The settings of the service polylog. `polylog config -example` prints every key with its default.
# After a change, run: systemctl restart polylog
log:
  level: info
cluster:
  # A node that has lost its cluster's settings then refuses to start, instead of splitting the broker.
  serve_alone: false
