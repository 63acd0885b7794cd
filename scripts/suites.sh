#!/usr/bin/env bash
# Runs the test suites of public clients against Polylog or another broker, and prints their results
# beside those of RabbitMQ, Apache Kafka and Mosquitto: `make suites`. It also runs Kafka Connect,
# MirrorMaker 2, Kafka Streams, Debezium, Flink and JMS applications.
# See docs/reference/conformance.md; -h lists the flags.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/install.sh

# fill_with_suite LIST FOLDER: makes FOLDER a virtual environment with the packages of LIST. The first
# one is the client, whose source distribution is unpacked into FOLDER/source for its tests.
fill_with_suite() {
	local client pip=("$2/bin/pip" --quiet --disable-pip-version-check)
	client=$(grep -m1 -v '^#' "$1")
	python3 -c 'import ensurepip, venv' 2>/dev/null || apt_install python3 python3-venv
	if grep -q '^python-qpid-proton=' "$1"; then need_python_compiler; fi
	python3 -m venv "$2"
	"${pip[@]}" install --requirement "$1"
	"${pip[@]}" download --no-deps --no-binary "${client%%=*}" --dest "$2/source" "$client"
	tar -xzf "$2"/source/*.tar.gz -C "$2/source" --strip-components 1 --no-same-owner
}

# Proton has no wheel for Linux, so pip compiles it.
need_python_compiler() {
	have_all gcc || apt_install gcc libc6-dev
	python3 -c 'import os, sysconfig; os.stat(sysconfig.get_path("include") + "/Python.h")' 2>/dev/null || apt_install python3-dev
}

case ${1:-} in
karapace)
	url=${2:?give the URL of a running Karapace with an empty registry}
	[ -n "${POLYLOG-}" ] || make --no-print-directory build
	exec python3 e2e/suites/karapace.py "${POLYLOG:-bin/polylog}" "$url" "${@:3}"
	;;
install) install_list suites fill_with_suite "e2e/suites/python/$2.txt" "bin/suites/$2" ;; # e2e/suites calls this
*)
	if have_all apt-get && ! have_all ip; then apt_install iproute2; fi
	exec go run ./e2e/suites "$@"
	;;
esac
