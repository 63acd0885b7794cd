#!/usr/bin/env bash
# Builds a .tar.gz for each platform, a .deb for each of Linux, and their SHA256SUMS.
# Usage: scripts/package.sh FOLDER VERSION OS/ARCH...
# MAINTAINER in the environment goes into the .deb.
set -euo pipefail
[ $# -ge 3 ] || { sed -n '2,/^set /s/^# //p' "$0" >&2 && exit 2; }
mkdir -p "$1"
out=$(cd "$1" && pwd) version=$2
shift 2
cd "$(dirname "$0")/.."
export CGO_ENABLED=0 COPYFILE_DISABLE=1 # the latter keeps macOS's own files out of the archives
umask 022

# With a version, `go install` builds outside of our module and leaves go.mod alone.
nfpm_version=v2.45.2
nfpm=${XDG_CACHE_HOME:-$HOME/.cache}/polylog/nfpm-$nfpm_version/nfpm
# A Debian version begins with a digit. Without a tag, the commit's time makes later builds upgrades.
deb_version=${version#v}
[[ $deb_version =~ ^[0-9]+\. ]] ||
	deb_version=0~$(TZ=UTC git log -1 --date=format-local:%Y%m%d%H%M --format=%cd 2>/dev/null || echo 0).$version

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
build() { go build -trimpath -buildvcs=false -ldflags "-s -w -X main.version=$version" -o "$1" .; }
build "$work/polylog" # for this machine, to print the completion scripts
made=()
for platform in "$@"; do
	os=${platform%/*} arch=${platform#*/}
	name=polylog-$version-$os-$arch
	mkdir -p "$work/$name/completion"
	GOOS=$os GOARCH=$arch build "$work/$name/polylog"
	cp -R LICENSE README.md docs "$work/$name"
	for shell in bash zsh fish; do "$work/polylog" completion "$shell" >"$work/$name/completion/polylog.$shell"; done
	tar -C "$work" -czf "$out/$name.tar.gz" "$name"
	made+=("$name.tar.gz")
	[ "$os" = linux ] || continue
	[ -x "$nfpm" ] || GOBIN=${nfpm%/*} go install "github.com/goreleaser/nfpm/v2/cmd/nfpm@$nfpm_version"
	STAGE=$work/$name ARCH=$arch DEB_VERSION=${deb_version//-/.} MAINTAINER=${MAINTAINER:-Polylog <root@localhost>} \
		"$nfpm" package --config deploy/debian/nfpm.yaml --packager deb --target "$out/$name.deb" >/dev/null
	made+=("$name.deb")
done

cd "$out"
if command -v sha256sum >/dev/null; then sha256sum "${made[@]}"; else shasum -a 256 "${made[@]}"; fi >SHA256SUMS
printf '%s\n' "${made[@]/#/$out/}"
