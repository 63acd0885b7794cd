#!/usr/bin/env bash
# Installs the clients in other languages that `make conformance` runs, on Debian 12 or alike: Debian packages where commands are missing, and Python, Java and
# JavaScript packages of fixed versions under bin/clients (which git ignores and `make clean` removes). Where all is there it does nothing, in well under a second.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/install.sh

missing=()
have_all kcat || missing+=(kcat)
have_all amqp-publish amqp-get amqp-consume amqp-declare-queue || missing+=(amqp-tools)
have_all mosquitto_pub mosquitto_sub mosquitto_rr || missing+=(mosquitto-clients)
have_all python3 || missing+=(python3)
have_all node || missing+=(nodejs)
have_all npm || missing+=(npm)
have_all javac || missing+=(default-jdk-headless)
ruby -e 'require "bunny"' 2>/dev/null || missing+=(ruby ruby-bunny)
# Debian's python3 comes without what makes virtual environments.
if have_all python3 && python3 -c 'import ensurepip, venv' 2>/dev/null; then :; else missing+=(python3-venv); fi
if [ ${#missing[@]} -gt 0 ]; then
	printf 'clients: installing %s\n' "${missing[*]}"
	apt_install "${missing[@]}"
fi

# install_python LIST FOLDER: makes FOLDER a virtual environment with the packages of LIST, unless that is done.
install_python() {
	changed "$1" "$2" || return 0
	printf 'clients: installing the packages of %s into %s\n' "$1" "$2"
	rm -rf "$2"
	python3 -m venv "$2"
	"$2/bin/pip" install --quiet --disable-pip-version-check --requirement "$1"
	filled "$1" "$2"
}
install_python e2e/clients/python/requirements.txt bin/clients/python
install_python e2e/clients/python/requirements-celery56.txt bin/clients/celery56

list=e2e/clients/node/package-lock.json into=bin/clients/node
if changed $list $into; then
	printf 'clients: installing the packages of %s into %s\n' $list $into
	rm -rf $into
	mkdir -p $into
	cp e2e/clients/node/package.json $list $into
	npm ci --prefix $into --silent --no-audit --no-fund
	filled $list $into
fi

install_jars clients e2e/clients/spring/pom.xml bin/clients/spring
scripts/peers.sh kafka
