#!/usr/bin/env bash
# Runs the tests whose outcome depends on the code alone, and ends with a list of those that passed
# only when they ran again (rerun.sh). `make test` calls it; soak.sh has the other tests.
set -euo pipefail
cd "$(dirname "$0")/.."

# These end-to-end tests run once more on three nodes: crossing, taking and giving back, stopping.
three_nodes='DelayedExchangeRoutes|DeduplicationApplies|ReadAsAStream|ComesOutByEachProtocol|GetAndConsumeShareProgress|WhatComesBackIsWhatWasGivenBack|BookmarksDoNotDelete|StopTellsClients'

unsteady=$(mktemp)
trap 'rm -f "$unsteady"' EXIT

# run TITLE PACKAGES [flag of go test]...
run() {
	printf '\n--- %s (%d s gone)\n' "$1" "$SECONDS"
	shift
	scripts/rerun.sh "$unsteady" "$@"
}

# The race detector changes what allocates, so tests that count allocations also run without it.
allocating=$(grep -rlE --include='*_test.go' '^func Test[A-Za-z0-9]*Alloc' . | xargs -n 1 dirname | sort -u | tr '\n' ' ')

CGO_ENABLED=1 run '1/6: all packages, with the race detector' ./... -race -timeout 40m
E2E_NODES=3 run '2/6: end-to-end tests on three nodes' ./e2e -run "$three_nodes"
run '3/6: tests that count allocations' "$allocating" -run Alloc
printf '\n--- 4/6: the module outbox, with the race detector (%d s gone)\n' "$SECONDS"
scripts/outbox.sh test "$unsteady"
# The tag is in GOFLAGS so that it also reaches the broker that end-to-end tests build.
GOFLAGS="$(go env GOFLAGS) -tags=portable"
export GOFLAGS
run '5/6: the log and the gateway with the files for macOS and FreeBSD' './logstore/... ./gateway ./gateway/bench ./e2e/harness' -short
run '6/6: end-to-end tests with those files' ./e2e -run 'ComesOutByEachProtocol|SurvivesKill|ProcessIsKilled'

if [ -s "$unsteady" ]; then
	printf '\nunsteady: these tests failed, and passed when they ran again alone\n'
	cat "$unsteady"
fi
printf '\nall tests passed in %d s\n' "$SECONDS"
