#!/usr/bin/env bash
# Fails if a program that imports the last release would no longer compile, or if a name is exported
# that scripts/exported.txt does not list. The packages below e2e are no API. `make lint` calls it.
set -euo pipefail
cd "$(dirname "$0")/.."

read -r _ release <scripts/release.txt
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
"$apidiff" -m "$scratch/api" "$module" >"$scratch/all" 2>"$scratch/said" || {
	cat "$scratch/said" >&2
	exit 1
}
sed -n '/^Compatible changes:/q; /^- /p' "$scratch/all" >"$scratch/changes"
sed -n '/^Compatible changes:/,$s/^- \(.*\): added$/\1/p' "$scratch/all" >"$scratch/added"

# The latest revision and formats rise by design. A line whose two sides are equal is about an alias.
if grep -v -e ': changed from \(.*\) to \1$' -e 'logstore.LatestRevision: value changed' \
	-e 'logstore.ProposalVersion: value changed' -e 'logstore/segment.LatestVersion: value changed' \
	-e 'logstore/revision.Latest: value changed' "$scratch/changes" >&2; then
	echo "apidiff: these changes break programs that import release $release" >&2
	exit 1
fi

if grep -v "^package $module/e2e" "$scratch/added" | grep -vxFf scripts/exported.txt >&2; then
	echo 'apidiff: a release must keep these new names for good: unexport them, or list them in scripts/exported.txt' >&2
	exit 1
fi
