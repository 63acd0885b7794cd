#!/usr/bin/env bash
# Builds and runs what needs the simulation (docs/testing.md).
#
#   scripts/sim.sh test [ARGUMENT]...   go test, with the tests that call sim.Test in simulated time
#   scripts/sim.sh flag                 prints the flag of go test for that, or fails and says why not
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)

# These are the flags of make, so that each package is compiled once.
GOFLAGS="$(go env GOFLAGS) -trimpath"
export GOFLAGS CGO_ENABLED=${CGO_ENABLED:-0}

flag() {
	local list
	list=$(CGO_ENABLED=0 go -C "$root" run ./e2e/sim/overlay bin/overlay) || return
	echo "-overlay=$list"
}

case ${1-} in
flag) flag ;;
test)
	overlay=$(flag)
	exec go test "$overlay" -vet=off "${@:2}"
	;;
*)
	sed -n '2,/^set /s/^# \{0,1\}//p' "$0" >&2
	exit 2
	;;
esac
