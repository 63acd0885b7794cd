#!/usr/bin/env bash
# Prints a version of `git describe` in the form that Debian or Helm needs, so that a release candidate sorts before its release.
# Usage: scripts/version.sh debian|helm VERSION
set -euo pipefail
[[ $# = 2 && $1 =~ ^(debian|helm)$ ]] || { sed -n '2,/^set /s/^# //p' "$0" >&2 && exit 2; }
[[ $2 =~ ^[A-Za-z0-9][A-Za-z0-9._-]*$ ]] || {
	echo "the version '$2' cannot be an image's tag: use only letters, digits, '.', '_' and '-'" >&2
	exit 2
}

# What git appends to a tag comes after that tag: the number of commits, the commit, and "dirty".
tag=${2//_/-} after=
for suffix in '-dirty' '-[0-9]+-g[0-9a-f]+'; do
	if [[ $tag =~ ^(.+)($suffix)$ ]]; then tag=${BASH_REMATCH[1]} after=${BASH_REMATCH[2]//-/.}$after; fi
done

if [[ $tag =~ ^v?([0-9]+\.[0-9]+)(\.[0-9]+)?(-(.+))?$ ]]; then
	release=${BASH_REMATCH[1]}${BASH_REMATCH[2]:-.0} candidate=${BASH_REMATCH[4]//-/.}
	debian=$release${candidate:+"~$candidate"}$after
	helm=$release${candidate:+-$candidate}${after:++${after#.}}
else # Without a tag, the commit's time makes later builds upgrades.
	time=$(TZ=UTC git -C "$(dirname "$0")" log -1 --date=format-local:%Y%m%d%H%M --format=%cd 2>/dev/null || echo 0)
	debian=0~$time.${tag//-/.}$after
	helm=0.0.0-$time+$tag$after
fi
echo "${!1}"
