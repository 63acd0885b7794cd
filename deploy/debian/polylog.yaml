# The settings of the service polylog. `polylog config -example` prints every key with its default.
# After a change, run: systemctl restart polylog
log:
  level: info
