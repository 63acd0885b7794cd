#!/usr/bin/env bash
# The programs of examples/ print what their page shows.
. "$(dirname "$0")/checks.sh"

examples=$(cd "$(dirname "$0")/../../../examples" && pwd)

# prints EXAMPLE FIRST-LINE: compares with the block of the page that begins with that line.
prints() {
	"$examples/run.sh" "$1" >got
	sed -n "/^    $2\$/,/^\$/s/^    //p" "$examples/README.md" >want
	[ -s want ] || fail "the page has no block that begins with '$2'"
	equal "$(cat got)" "$(cat want)" 'the output'
}

for example in java go node python; do
	about "check_$example" "the story in $example"
	eval "check_$example() { prints $example 'published tea'; }"
done

about check_jms 'the JMS listener'
check_jms() { prints jms 'sent tea'; }

run_checks "$@"
