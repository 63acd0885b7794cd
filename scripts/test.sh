#!/usr/bin/env bash
# Runs the tests whose outcome depends on the code alone, and ends with a list of those that were
# skipped or ran twice (rerun.sh). `make test` calls it; soak.sh has the other tests.
set -euo pipefail
cd "$(dirname "$0")/.."

# These end-to-end tests run once more on three nodes: crossing, taking and giving back, stopping.
three_nodes='DelayedExchangeRoutes|DeduplicationApplies|ReadAsAStream|ComesOutByEachProtocol|GetAndConsumeShareProgress|WhatComesBackIsWhatWasGivenBack|BookmarksDoNotDelete|StopTellsClients|WhatOneProtocolRefuses'

. scripts/memory-temp.sh
on_disk=${TMPDIR:-/tmp}
TMPDIR=$(memory_temp)
export TMPDIR
trap 'rm -rf "$TMPDIR"' EXIT
report=$(mktemp)

# run TITLE PACKAGES [flag of go test]...
run() {
	printf '\n--- %s (%d s gone)\n' "$1" "$SECONDS"
	shift
	scripts/rerun.sh "$report" "$@"
}

# The race detector changes what allocates, so tests that count allocations also run without it.
allocating=$(grep -rlE --include='*_test.go' '^func Test[A-Za-z0-9]*Alloc' . | xargs -n 1 dirname | sort -u | tr '\n' ' ')

# Many tests wait for timers or for other processes, so more of them run at once than there are cores.
cores=$(getconf _NPROCESSORS_ONLN)
overlap=(-parallel $((2 * cores)))

# A test of the cluster runs three nodes in its own process, and under the race detector they need
# about one core. With less they miss their heartbeats and rightly refuse writes. So these tests
# have the machine to themselves, and only the compiler gets the time in which they wait.
cluster() {
	CGO_ENABLED=1 run 'the cluster, with the race detector' ./cluster -race -timeout 40m -parallel "$cores"
}

compile() {
	CGO_ENABLED=1 nice -n 19 go list -race -test -export $(go list ./... | grep -v /e2e) >/dev/null
}

packages() {
	CGO_ENABLED=1 run 'the packages of the broker, with the race detector' "$(go list ./... | grep -vE '/e2e|/logstore|/cluster$' | tr '\n' ' ')" \
		-race -timeout 40m "${overlap[@]}"
	CGO_ENABLED=1 run 'the log on a real disk, with the race detector' ./logstore/... \
		-race -timeout 40m "${overlap[@]}" -exec "env 'TMPDIR=$on_disk'"
	run 'tests that count allocations' "$allocating" -run Alloc
}

# These tests run the broker as a process of its own, into which their race detector cannot see.
end_to_end() {
	run 'end-to-end tests' ./e2e/... -timeout 40m "${overlap[@]}"
	E2E_NODES=3 run 'end-to-end tests on three nodes' ./e2e -run "$three_nodes" "${overlap[@]}"
	printf '\n--- the module outbox, with the race detector (%d s gone)\n' "$SECONDS"
	scripts/outbox.sh test "$report"
	# The tag is in GOFLAGS so that it also reaches the broker that end-to-end tests build.
	GOFLAGS="$(go env GOFLAGS) -tags=portable"
	export GOFLAGS
	run 'the log and the gateway with the files for macOS and FreeBSD' './logstore/... ./gateway ./gateway/bench ./e2e/harness' -short
	run 'end-to-end tests with those files' ./e2e -run 'ComesOutByEachProtocol|SurvivesKill|ProcessIsKilled'
}

. scripts/together.sh
together cluster compile
together packages end_to_end

if [ -s "$report" ]; then
	printf '\nno test failed in %d s, but:\n' "$SECONDS"
	sort -u "$report"
else
	printf '\nall tests passed in %d s\n' "$SECONDS"
fi
