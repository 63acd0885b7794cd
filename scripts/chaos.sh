#!/usr/bin/env bash
# Runs a rolling upgrade from the last release, a short chaos run, and routine operations under
# real clients. .ci/run calls it after the other tests, so that the nodes have the machine to
# themselves. soak.sh has the long runs.
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/clients.sh
. scripts/memory-temp.sh
TMPDIR=$(memory_temp)
export TMPDIR
report=$(mktemp)
trap 'cat "$report"; rm -rf "$TMPDIR"' EXIT
export POLYLOG_SOAK=1 POLYLOG_SEED=1
export POLYLOG_CHAOS_SCRIPT='1s+2s kill leader; 6s+2s pause order; 10s+4s isolate other'
scripts/go-test.sh "$report" './e2e ./e2e/faults' -timeout 30m -p 1 -parallel 1 -run 'TestRollingUpgradeFromTheLastRelease|TestNothingIsLostInChaos|TestRoutineOperationsLoseNothing'
