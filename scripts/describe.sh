#!/bin/sh
# Prints this tree's version as `git describe` does. Without tags, the Helm chart names the release,
# and the commit that set the chart's version counts as its tag.
set -eu
cd "$(dirname "$0")/.."
git describe --tags --dirty 2>/dev/null && exit
chart=deploy/chart/Chart.yaml
release=v$(sed -n 's/^version: //p' $chart)
head=$(git describe --always --dirty 2>/dev/null) || { echo "$release-unknown" && exit; }
if [ "$(git rev-parse --is-shallow-repository)" = true ]; then # it cannot count the commits
	echo "$release-0-g$head" && exit
fi
later=$(git rev-list --count "$(git log -1 --format=%H -G '^version: ' -- $chart)..HEAD")
case $later in
0) echo "$release${head#"${head%-dirty}"}" ;;
*) echo "$release-$later-g$head" ;;
esac
