#!/usr/bin/env bash
# Runs one example against a running broker: examples/run.sh java|go|node|python|jms
# The first run installs the example's libraries under bin/, in the versions that the tests use.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/install.sh

fill_with_two_clients() {
	python3 -m venv "$2"
	"$2/bin/pip" install --quiet --disable-pip-version-check --constraint "$1" aio-pika confluent-kafka
}

quick_start='-XX:+UseSerialGC -XX:TieredStopAtLevel=1'

case ${1:-} in
java)
	install_jars examples e2e/clients/spring/pom.xml bin/clients/spring >&2
	exec java $quick_start -cp 'bin/clients/spring/*' examples/java/Orders.java
	;;
jms)
	install_jars examples e2e/clients/jms/pom.xml bin/clients/jms >&2
	exec java $quick_start -cp 'bin/clients/jms/*' examples/jms/Listener.java
	;;
go)
	exec go run examples/go/orders.go
	;;
node)
	install_node examples e2e/clients/node/package-lock.json bin/clients/node >&2
	NODE_PATH=bin/clients/node/node_modules exec node examples/node/orders.js
	;;
python)
	# The tests' environment needs a C compiler, so it is used only if it is there already.
	list=e2e/clients/python/requirements.txt environment=bin/clients/python
	if changed $list $environment; then
		environment=bin/examples/python-example
		install_list examples fill_with_two_clients $list $environment >&2
	fi
	exec $environment/bin/python examples/python/orders.py
	;;
*)
	echo 'usage: examples/run.sh java|go|node|python|jms' >&2
	exit 2
	;;
esac
