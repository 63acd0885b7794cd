#!/usr/bin/env bash
# Runs the quick tests with unmodified Go: the unit tests with -short, and the main job with the
# real binary. `make test` calls it. test-full.sh and soak.sh have the other tests.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/test-setup.sh

# These tests of the log take most of its time. test-full.sh runs them.
slow='SecondReaderReadsWhatRandomLives|HundredsWorkSideBySide|ACopyIsTheStoreAtOneTransaction|CheckNamesTheDamagedFile|StoresThatFollowTheSameOrder'

packages() { run 'unit tests' "$(broker_packages)" -short -skip "$slow" -timeout 20m "${overlap[@]}"; }
end_to_end() { run 'the real binary: protocols, shutdown and kills' ./e2e -run "$main_job" -timeout 20m; }

# The tag leaves out a few tests whose imports take long to compile. test-full.sh runs them.
GOFLAGS+=' -tags=quick'

link_broker -ldflags '-s -w' # debug information would slow down the link
together packages end_to_end
sum_up
cat <<'END'
Left out: the slow, cluster, simulated and fault tests and the race detector (make test-full),
clients in other languages (make conformance), and long-running tests (make soak).
END
