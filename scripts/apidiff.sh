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

# compare ARGUMENT... runs apidiff.
compare() {
	"$apidiff" "$@" 2>"$scratch/said" || {
		cat "$scratch/said" >&2
		return 1
	}
}

# note sorts a report's lines into the incompatible changes and the added names.
note() {
	cat >"$scratch/report"
	sed -n '/^Compatible changes:/q; /^- /p' "$scratch/report" >>"$scratch/changes"
	sed -n '/^Compatible changes:/,$s/^- \(.*\): added$/\1/p' "$scratch/report" >>"$scratch/added"
}

# compare_aliases PACKAGE INTERNAL compares the types that a package exports for an internal one.
# apidiff does not look behind such an alias, and would miss a field or method that has changed.
compare_aliases() {
	local names released=$2
	names=$(sed -E -n "s/^(type |[[:space:]]+)([A-Z][A-Za-z0-9]*) = ${2##*/}\.\2\$/\2/p" "$1"/*.go | paste -s -d '|' -)
	[ -d "$scratch/release/$2" ] || released=$1
	(cd "$scratch/release" && "$apidiff" -w ../internal-api "$module/$released")
	compare -allow-internal "$scratch/internal-api" "$module/$2" |
		sed -E -n "/^Compatible changes:/p; s#^- ((\(\*)?($names)[).:,])#- ./$1.\1#p" | note
	# The module's report names these types by their new package. Only that name is put back.
	sed -E -e "s#$module/$2\\.($names)([^A-Za-z0-9]|\$)#$module/$1.\\1\\2#g" \
		-e "\\#^- \\./$1\\.#s#$module/$1\\.##g" "$scratch/changes" >"$scratch/renamed"
	mv "$scratch/renamed" "$scratch/changes"
}

compare -m "$scratch/api" "$module" | note
compare_aliases logstore logstore/internal/machine
compare_aliases cluster cluster/internal/roster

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
