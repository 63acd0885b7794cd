#!/usr/bin/env bash
# Runs go test, and runs each test that failed again alone, up to twice.
# Usage: scripts/rerun.sh REPORT PACKAGES [flag of go test]...
#
# If all of them pass then, the exit status is 0, and their names and failures are appended to the
# file REPORT. More than ten failures, a data race, a panic or a timeout get no second run.
set -euo pipefail
report=$1 packages=$2
shift 2

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
gotestsum=$(CGO_ENABLED=0 go -C "$(dirname "$0")/.." tool -n gotestsum)

# The whole test runs again, because a subtest may fail only after the subtests before it.
# -count=1 turns off Go's cache of results, which does not know the broker that a test builds.
# -vet=off leaves go vet to make lint.
"$gotestsum" --format pkgname --format-hide-empty-pkg --hide-summary skipped \
	--rerun-fails=2 --rerun-fails-max-failures=10 --rerun-fails-run-root-test \
	--rerun-fails-abort-on-data-race --rerun-fails-report "$scratch/names" \
	--packages "$packages" -- -count=1 -vet=off "$@" | tee "$scratch/printed"

if [ -s "$scratch/names" ]; then
	cat "$scratch/names"
	sed -n '/=== Failed/,/^DONE /p' "$scratch/printed"
fi >>"$report"
