#!/usr/bin/env bash
# Fails if a program that imports the last release would no longer compile. The packages below e2e
# are no API. `make lint` calls it.
set -euo pipefail
cd "$(dirname "$0")/.."

release=33a6c214
if ! git cat-file -e "$release^{commit}" 2>/dev/null; then
	echo "apidiff: NOT COMPARED: this checkout lacks the history with release $release" >&2
	exit 0
fi

apidiff=$(go tool -n apidiff)
module=$(go list -m)
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

# These are the flags of `make build`, so the packages are compiled only once.
GOFLAGS="$(go env GOFLAGS) -trimpath"
export GOFLAGS CGO_ENABLED=0
git archive --prefix release/ "$release" -- . ':!e2e' | tar -x -C "$scratch"

(cd "$scratch/release" && "$apidiff" -m -w ../api "$module")
"$apidiff" -m -incompatible "$scratch/api" "$module" >"$scratch/changes" 2>"$scratch/said" || {
	cat "$scratch/said" >&2
	exit 1
}

# The latest revision rises by design. A line whose two sides are equal is about an alias.
if grep -v -e ': changed from \(.*\) to \1$' -e 'logstore.LatestRevision: value changed' \
	-e 'logstore/revision.Latest: value changed' "$scratch/changes" >&2; then
	echo "apidiff: these changes break programs that import release $release" >&2
	exit 1
fi
