#!/usr/bin/env bash
# Fails if a program that imports the last release's outbox module would no longer compile. The
# broker's own packages are no API. `make lint` calls it.
set -euo pipefail
cd "$(dirname "$0")/.."

read -r _ release <scripts/release.txt
if ! git cat-file -e "$release^{commit}" 2>/dev/null; then
	echo "apidiff: NOT COMPARED: this checkout lacks the history with release $release" >&2
	exit 0
fi

apidiff=$(go tool -n apidiff)
module=$(go -C outbox list -m)
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

# These are the flags of `make build`, so the packages are compiled only once.
GOFLAGS="$(go env GOFLAGS) -trimpath"
export GOFLAGS CGO_ENABLED=0
git archive "$release" -- outbox | tar -x -C "$scratch"

(cd "$scratch/outbox" && "$apidiff" -m -w ../api "$module")
changes=$(cd outbox && "$apidiff" -m -incompatible "$scratch/api" "$module")
if [ -n "$changes" ]; then
	printf '%s\napidiff: these changes break programs that import release %s\n' "$changes" "$release" >&2
	exit 1
fi
