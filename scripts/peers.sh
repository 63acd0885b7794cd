#!/usr/bin/env bash
# Installs the brokers that Polylog is compared with: RabbitMQ and Mosquitto from Debian's packages,
# without starting their services, and Apache Kafka and mochi-mqtt under bin/peers. e2e/harness
# starts them. The arguments name some of rabbitmq, kafka, mosquitto and mochi; the default is all.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/install.sh

# debian_service NAME: installs the package whose command and service have this name too.
debian_service() {
	PATH=$PATH:/usr/sbin have_all "$1" && return
	echo "peers: installing $1"
	apt_install "$1"
	# It would be started at the next boot.
	if [ -d /run/systemd/system ]; then as_root systemctl disable --now --quiet "$1"; fi
}

# With a version, `go install` builds outside of our module and leaves go.mod alone.
mochi() { GOBIN=$PWD/bin/peers/mochi go install github.com/mochi-mqtt/server/v2/cmd@v2.7.9; }

kafka() {
	if ! have_all java; then
		echo 'peers: installing default-jre-headless'
		apt_install default-jre-headless
	fi
	install_jars peers e2e/clients/java/pom.xml bin/peers/kafka
}

[ $# -gt 0 ] || set -- rabbitmq kafka mosquitto mochi
for peer in "$@"; do
	case $peer in
	rabbitmq) debian_service rabbitmq-server ;;
	mosquitto) debian_service mosquitto ;;
	kafka | mochi) "$peer" ;;
	*)
		printf 'peers: unknown broker %q; rabbitmq, kafka, mosquitto and mochi are known\n' "$peer" >&2
		exit 2
		;;
	esac
done
