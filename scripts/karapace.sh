#!/usr/bin/env bash
# Installs Karapace from its makers' source into bin/karapace, and compares its verdicts on changes of
# schemas with Polylog's. Karapace keeps its schemas in that same Polylog. `scripts/suites.sh karapace` runs this.
#   KARAPACE_GIT   another place of its repository
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/install.sh

release=3.16.0 # later ones build a library in Go, and the last ones need a newer Python than Debian 12 has
avro=1.11.3    # Apache's, in place of the fork that Karapace takes from an archive

fill_with_karapace() {
	local into=$2
	python3 -c 'import ensurepip, venv' 2>/dev/null || apt_install python3 python3-venv
	python3 -m venv "$into"
	git clone --quiet --no-checkout --branch $release "${KARAPACE_GIT:-https://github.com/Aiven-Open/karapace}" "$into/source"
	git -C "$into/source" checkout --quiet HEAD -- karapace requirements setup.py version.py pyproject.toml README.rst
	sed "s/^avro .*/avro==$avro/" "$into/source/requirements/requirements.txt" >"$into/requirements.txt"
	"$into/bin/pip" install --quiet --disable-pip-version-check --requirement "$into/requirements.txt"
	"$into/bin/pip" install --quiet --disable-pip-version-check --no-deps "$into/source"
	rm -rf "$into/source"
}
mkdir -p bin
echo "$release $avro" >bin/karapace.version
install_list karapace fill_with_karapace bin/karapace.version bin/karapace

[ "${1:-}" != install ] || exit 0
[ -n "${POLYLOG:-}" ] || go build -o bin/polylog .
exec bin/karapace/bin/python e2e/suites/karapace.py "${POLYLOG:-bin/polylog}" "$@"
