# The settings of the service polylog. `polylog config -example` prints every key with its default.
# After a change, run: systemctl restart polylog
# The log is in /var/lib/polylog, unless `data` names another directory that the user polylog owns.
log:
  level: info
