#!/bin/sh
# Makes the image's files other than the binary, in the build context DIR (default: the current one).
# The image has no shell to do it. A new volume takes the mode of /data, so any --user can write to it.
set -eu
umask 022
root=${1:-.}/bin/image/root
mkdir -p "$root/bin" "$root/data" "$root/etc/ssl/certs" "$root/usr/bin"
# Under these names the binary answers the health checks that were written for RabbitMQ.
for tool in rabbitmq-diagnostics rabbitmqctl; do ln -sf ../../polylog "$root/usr/bin/$tool"; done
# An engine runs a check that is one string with /bin/sh.
ln -sf ../polylog "$root/bin/sh"
ln -sf ../../polylog "$root/usr/bin/polylog"
chmod 1777 "$root/data"
GOOS='' GOARCH='' CGO_ENABLED=0 go -C "$(dirname "$0")/.." run -trimpath -buildvcs=false ./internal/roots >"$root/etc/ssl/certs/ca-certificates.crt"
