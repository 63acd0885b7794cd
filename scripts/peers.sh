#!/usr/bin/env bash
# Installs the brokers that Polylog is compared with: RabbitMQ 4, Apache Kafka and mochi-mqtt under
# bin/peers, and Mosquitto from Debian's package, without starting its service. RabbitMQ 4 comes from
# conda-forge; without micromamba, mamba or conda, Debian's RabbitMQ takes its place. e2e/harness
# starts them. The arguments name some of rabbitmq, kafka, mosquitto, mochi and perftest, which is
# RabbitMQ's load driver; the default is these. rabbitmq-debian names Debian's RabbitMQ.
# Only migration tests need haproxy and the old releases: rabbitmq-3.8, rabbitmq-3.10, rabbitmq-3.13,
# kafka-2.8 and kafka-3.5.
# Only scripts/suites.sh needs flink, jms, joram, springjms, system, maven, nestjs, faststream, quix and debezium,
# which comes with Debian's PostgreSQL. Only `go run ./e2e/page -keycloak` needs keycloak.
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

rabbitmq() {
	local list=e2e/harness/rabbitmq-conda.txt
	changed "$list" bin/peers/rabbitmq || return 0
	if (install_list peers fill_from_conda_forge "$list" bin/peers/rabbitmq); then return; fi
	echo "peers: RabbitMQ 4 cannot be had from conda-forge; using Debian's RabbitMQ"
	debian_service rabbitmq-server
}

# java_program POM FOLDER
java_program() {
	if ! have_all java; then
		echo 'peers: installing default-jre-headless'
		apt_install default-jre-headless
	fi
	install_jars peers "$@"
}

kafka() { java_program e2e/clients/java/pom.xml bin/peers/kafka; }
perftest() { java_program e2e/peerbench/perftest/pom.xml bin/peers/perftest; }

# suite_jars NAME: the jars with which the program in e2e/suites/NAME is compiled.
suite_jars() {
	have_all javac || apt_install default-jdk-headless
	java_program "e2e/suites/$1/pom.xml" "bin/peers/$1"
}

maven() { have_all javac mvn || apt_install default-jdk-headless maven; }

nestjs() {
	have_all node npm || apt_install nodejs npm
	install_node peers e2e/suites/nestjs/package-lock.json bin/peers/nestjs
}

quix() {
	python3 -c 'import ensurepip, venv' 2>/dev/null || apt_install python3 python3-venv
	install_list peers fill_with_python e2e/suites/python/quix.txt bin/peers/quix
}

debezium() {
	if ! compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null; then debian_service postgresql; fi
	java_program e2e/suites/debezium/pom.xml bin/peers/debezium
}

keycloak() {
	maven
	install_list peers fill_with_keycloak e2e/page/keycloak/pom.xml bin/peers/keycloak
}

# The build step takes longer than a start, so it is done once, here.
fill_with_keycloak() (
	fill_with_jars "$1" "$2"
	cd "$2"
	jar xf ./*.zip
	rm ./*.zip
	mv keycloak-* server
	sh server/bin/kc.sh build --db=dev-file >/dev/null
)

[ $# -gt 0 ] || set -- rabbitmq kafka mosquitto mochi perftest
for peer in "$@"; do
	case $peer in
	rabbitmq-debian) debian_service rabbitmq-server ;;
	rabbitmq-3.8 | rabbitmq-3.10 | rabbitmq-3.13) install_list peers fill_from_conda_forge "e2e/harness/$peer-conda.txt" "bin/peers/$peer" ;;
	kafka-2.8 | kafka-3.5) java_program "e2e/harness/$peer-pom.xml" "bin/peers/$peer" ;;
	mosquitto | haproxy) debian_service "$peer" ;;
	faststream) scripts/clients.sh drivers ;;
	flink | jms | joram | springjms | system) suite_jars "$peer" ;;
	rabbitmq | kafka | mochi | perftest | maven | debezium | keycloak | nestjs | quix) "$peer" ;;
	*)
		printf 'peers: unknown broker %q; the comment at the top of scripts/peers.sh lists the known ones\n' "$peer" >&2
		exit 2
		;;
	esac
done
