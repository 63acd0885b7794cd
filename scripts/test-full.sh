#!/usr/bin/env bash
# Runs what test.sh leaves out because it is slow to compile or to run: the tests in simulated time
# and at full size, the other end-to-end tests, the race detector, the module
# outbox and the tag portable. `make test-full` calls it.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/test-setup.sh

# With this flag, the tests that call sim.Test run in simulated time. Without it they use real time
# and real processes.
if ! overlay=$(scripts/sim.sh flag); then
	[ -z "${POLYLOG_NEED_SIMULATION-}" ] || exit 1
	echo 'not simulated: the overlay does not fit, so tests waited in real time' | tee -a "$report"
fi

# together_with_cluster CLUSTER FIRST SECOND: runs the cluster's tests next to two other functions.
# In real time the nodes of those tests miss their heartbeats on a busy machine, and rightly refuse
# writes. So they then have the machine to themselves.
together_with_cluster() {
	if [ -n "$overlay" ]; then
		local cluster=$1 rest=$3
		second() {
			"$cluster"
			"$rest"
		}
		together "$2" second
	else
		"$1"
		together "$2" "$3"
	fi
}

# These end-to-end tests run once more on three nodes: crossing, taking and giving back, stopping.
three_nodes='DelayedExchangeRoutes|DeduplicationApplies|ReadAsAStream|ComesOutByEachProtocol|GetAndConsumeShareProgress|WhatComesBackIsWhatWasGivenBack|BookmarksDoNotDelete|StopTellsClients|WhatOneProtocolRefuses'

cluster() {
	run 'the cluster' ./cluster ${overlay:+"$overlay"} -timeout 20m -parallel "$cores"
}

# fuller_packages lists the packages outside the log whose tests do more here than in test.sh,
# because they use the simulation or depend on -short.
fuller_packages() {
	go list -test -f '{{if eq .Name "main"}}{{.ImportPath}} {{join .Deps ","}}, {{.Dir}}{{end}}' $(broker_packages /logstore) |
		sed 's/ \[[^]]*\]//g' | while read -r name imports folder; do
		[[ $name = *.test ]] || continue
		if [[ $imports =~ /(e2e/sim|logstore/seed), ]] || grep -q 'testing\.Short' "$folder"/*.go; then
			printf '%s ' "${name%.test}"
		fi
	done
}

packages() {
	local fuller
	fuller=$(fuller_packages)
	run 'the packages of the broker' "${fuller:?}" ${overlay:+"$overlay"} -timeout 20m "${overlap[@]}"
	TEST_TMPDIR=$on_disk run 'the log on a real disk' ./logstore/... ${overlay:+"$overlay"} -timeout 20m "${overlap[@]}"
}

# Most of these tests wait for a broker that is nearly idle.
end_to_end() {
	run 'end-to-end tests' ./e2e/... ${overlay:+"$overlay"} -skip "$main_job" -timeout 20m -parallel $((3 * cores))
	E2E_NODES=3 run 'end-to-end tests on three nodes' ./e2e ${overlay:+"$overlay"} -run "$three_nodes" "${overlap[@]}"
}

# With -short, random tests play fewer histories.
race=(-race -short -timeout 40m)

cluster_races() {
	CGO_ENABLED=1 run 'the cluster, with the race detector' ./cluster ${overlay:+"$overlay"} "${race[@]}" -parallel "$cores"
}

package_races() {
	CGO_ENABLED=1 run 'the packages of the broker, with the race detector' "$(broker_packages)" \
		"${race[@]}" "${overlap[@]}"
}

other_builds() {
	heading 'the module outbox, with the race detector'
	scripts/outbox.sh test "$report"

	# The tag is in GOFLAGS so that it also reaches the broker, which is linked again.
	GOFLAGS+=' -tags=portable'
	unset E2E_BINARY
	link_broker
	run 'the log and the gateway with the files for macOS and FreeBSD' './logstore/... ./gateway/server ./gateway/cli/bench ./e2e/harness' -short
	run 'end-to-end tests with those files' './e2e ./e2e/faults' -run 'ComesOutByEachProtocol|SurvivesKill|ProcessIsKilled'
}

link_broker
together_with_cluster cluster packages end_to_end
together_with_cluster cluster_races package_races other_builds
sum_up
echo 'Left out: the tests of make test, make conformance and make soak. Most skipped tests belong to make soak.'
