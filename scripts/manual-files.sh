#!/usr/bin/env bash
# Copies the manual into FOLDER, with every file that it links to, and the scripts and deployment files that it names.
# Usage: scripts/manual-files.sh FOLDER
set -euo pipefail
[ $# = 1 ] || { sed -n '2,/^set /s/^# //p' "$0" >&2 && exit 2; }
mkdir -p "$1"
out=$(cd "$1" && pwd)
cd "$(dirname "$0")/.."

# named PAGE...: prints the paths that the pages name.
named() {
	grep -oHE '\]\([^):#]+[)#]' "$@" | sed -E -e 's|[^/]*:\]\(||' -e 's|[)#]$||' -e :up -e 's|[^/.][^/]*/\.\./||' -e 't up'
	grep -ohE '(deploy|scripts)/[A-Za-z0-9_/-]+\.[a-z]+' "$@"
}

# A page that is linked to may link to further files.
files=$(find README.md LICENSE docs deploy ! -type d | sort) before=
while [ "$files" != "$before" ]; do
	before=$files
	files=$(find $files $(named $(grep '\.md$' <<<"$files") | sort -u) ! -type d | sort -u)
done
tar -chf - $files | tar -C "$out" -xf -
