#!/bin/sh
# Prints this tree's version as `git describe` does. Without tags, release.txt names the last release and its commit.
set -eu
cd "$(dirname "$0")"
git describe --tags --dirty 2>/dev/null && exit
read -r release commit <release.txt
head=$(git describe --always --dirty 2>/dev/null) || { echo "v$release-unknown" && exit; }
case $(git rev-list --count "$commit..HEAD" 2>/dev/null) in
0) echo "v$release${head#"${head%-dirty}"}" ;;
'') echo "v$release-0-g$head" ;; # a shallow clone cannot count
*) echo "v$release-$(git rev-list --count "$commit..HEAD")-g$head" ;;
esac
