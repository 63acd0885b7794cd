#!/usr/bin/env bash
# Fails if the -run among the arguments of a go test selects no test in their packages. go test
# passes then, so a test that was moved or renamed would silently stop running. In a pattern
# without parentheses, each alternative must select a test.
# Usage: scripts/check-run.sh [argument of go test]...
set -euo pipefail

pattern='' packages=()
while [ $# -gt 0 ]; do
	case $1 in
	-run) pattern=$2 && shift ;;
	-run=*) pattern=${1#-run=} ;;
	. | ./*) packages+=("$1") ;;
	esac
	shift
done
[ -n "$pattern" ] || exit 0
[ ${#packages[@]} -gt 0 ] || packages=(.)

# The names come from the source, because go test -list would link each package once more.
names=$(go list -find -f '{{if or .TestGoFiles .XTestGoFiles}}{{.Dir}}{{end}}' "${packages[@]}" |
	while read -r folder; do
		sed -nE 's/^func (Test[A-Za-z0-9_]*)\(.*testing\.T\).*/\1/p' "$folder"/*_test.go
	done)

alternatives=("$pattern")
[[ $pattern == *'('* ]] || IFS='|' read -ra alternatives <<<"$pattern"
for alternative in "${alternatives[@]}"; do
	if [ -z "$names" ] || ! grep -qE -- "${alternative%%/*}" <<<"$names"; then
		echo "-run: $alternative matches no test in ${packages[*]}" >&2
		exit 1
	fi
done
