#!/usr/bin/env bash
# Builds and runs what needs the simulation (docs/internals/testing.md).
#
#   scripts/sim.sh test [ARGUMENT]...   go test, with the tests that call sim.Test in simulated time
#   scripts/sim.sh flag                 prints the flag for that, or fails and says why not
#   scripts/sim.sh play TIME [FLAG]...  make sim; `play 0 -h` lists the flags
#   scripts/sim.sh steady [FLAG]...     make steady; `steady -h` lists the flags
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)

# These are the flags of make, so that each package is compiled once.
GOFLAGS="$(go env GOFLAGS) -trimpath"
export GOFLAGS CGO_ENABLED=${CGO_ENABLED:-0}

flag() {
	local list
	if ! list=$(CGO_ENABLED=0 go -C "$root" run ./e2e/sim/overlay bin/overlay); then
		echo "The simulation is unavailable with $(go env GOVERSION). make test and go test work without it." >&2
		echo 'See docs/internals/testing.md#tests-in-simulated-time for its requirements.' >&2
		return 1
	fi
	echo "-overlay=$list"
}

use_memory_temp() {
	. scripts/memory-temp.sh
	TMPDIR=$(memory_temp)
	export TMPDIR
	trap 'rm -rf "$TMPDIR"' EXIT
}

case ${1-} in
flag) flag ;;
test)
	overlay=$(flag)
	# Go's cache of results does not see the files that a simulated child process reads.
	exec go test "$overlay" -count=1 -vet=off "${@:2}"
	;;
steady)
	overlay=$(flag)
	cd "$root"
	use_memory_temp
	go run ./e2e/steady "$overlay" "${@:2}"
	;;
play)
	overlay=$(flag)
	cd "$root"
	go test "$overlay" -vet=off ${COVER:+-coverpkg=./viewlayer/...,./protocols/...} -c -o bin/history.test ./e2e/sim/history
	use_memory_temp
	GOCOVERDIR=$TMPDIR bin/history.test -play "${2:?a time like 10m, or 0 for one seed}" ${COVER:+-cover} "${@:3}"
	if [ -n "${COVER-}" ]; then
		go tool cover -func bin/sim/cover.out | awk '$NF == "0.0%" { print "never ran:", $1, $2 } $1 == "total:" { print "statements that ran:", $NF }'
	fi
	;;
*)
	sed -n '2,/^set /s/^# \{0,1\}//p' "$0" >&2
	exit 2
	;;
esac
