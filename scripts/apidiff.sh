#!/usr/bin/env bash
# Fails if a program that imports the last release would no longer compile. The packages below e2e
# are no API. `make lint` calls it.
set -euo pipefail
cd "$(dirname "$0")/.."

release=689fee4
if ! git cat-file -e "$release^{commit}" 2>/dev/null; then
	echo "apidiff: NOT COMPARED: this checkout lacks the history with release $release" >&2
	exit 0
fi

# apidiff does not follow an alias into another package. So the types that have moved and left
# aliases are compared with their new package, and their new path alone is no change.
moves=(
	'./viewlayer/exchange ./viewlayer/publish Admission|FullError|Gate|Gathering|OverflowError'
	'./viewlayer/group ./viewlayer/producer Batch|Decision|Duplicate|InvalidEpochError|OutOfOrderSequenceError|Producers'
	'./viewlayer/group ./viewlayer/internal/stored CorruptValueError'
	'./viewlayer/queue/sameorder ./logstore/logtest Order'
)

apidiff=$(go tool -n apidiff)
module=$(go list -m)
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

# These are the flags of `make build`, so the packages are compiled only once.
GOFLAGS="$(go env GOFLAGS) -trimpath"
export GOFLAGS CGO_ENABLED=0
git archive --prefix release/ "$release" -- . ':!e2e' | tar -x -C "$scratch"

# compare OLD NEW [-m] prints the incompatible changes of a package, or of the module.
compare() {
	(cd "$scratch/release" && "$apidiff" "${@:3}" -w ../api "$1")
	"$apidiff" "${@:3}" -incompatible "$scratch/api" "$2" 2>"$scratch/said" || {
		cat "$scratch/said" >&2
		return 1
	}
}

compare "$module" "$module" -m >"$scratch/changes"
for move in "${moves[@]}"; do
	read -r from to types <<<"$move"
	compare "$from" "$to" >"$scratch/of-package"
	sed -E "s#$module/[a-z/]*\.($types)#\1#g" "$scratch/changes" >"$scratch/unqualified"
	grep -E "^- (\(\*)?($types)[.:)]" "$scratch/of-package" >>"$scratch/unqualified" || true
	mv "$scratch/unqualified" "$scratch/changes"
done
if grep -v ': changed from \(.*\) to \1$' "$scratch/changes" >&2; then
	echo "apidiff: these changes break programs that import release $release" >&2
	exit 1
fi
