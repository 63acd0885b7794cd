#!/usr/bin/env bash
# Packs static binaries into the image that the Dockerfile describes, as one archive for OCI tools and Docker.
# It needs no container engine.
# Usage: scripts/oci-image.sh ARCHIVE NAME:TAG ARCH=BINARY...
set -euo pipefail
[ $# -ge 3 ] || { sed -n '2,/^set /s/^# //p' "$0" >&2 && exit 2; }
archive=$1 name=${2%:*} tag=${2##*:}
shift 2
here=$(dirname "$0")
export COPYFILE_DISABLE=1
umask 022
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/oci/blobs/sha256"

# containerd finds an image only under its full name, which is what Docker makes of a short one.
[[ $name == */* ]] || name=library/$name
[[ ${name%%/*} =~ [.:]|^localhost$ ]] || name=docker.io/$name

# pack FOLDER ARCHIVE NAME...: packs files as root's, whoever runs this.
pack() {
	local owner='--uid 0 --gid 0'
	[[ $(tar --version) != *GNU* ]] || owner='--owner 0 --group 0'
	tar --format ustar $owner --numeric-owner -C "$1" -cf - "${@:3}" >"$2"
}

digest() { if command -v sha256sum >/dev/null; then sha256sum; else shasum -a 256; fi | cut -d ' ' -f 1; }

# blob TYPE: stores standard input, and prints the fields of its descriptor.
blob() {
	local sum
	cat >"$work/blob.$1"
	sum=$(digest <"$work/blob.$1")
	printf '"mediaType":"application/vnd.oci.image.%s","digest":"sha256:%s","size":%d' "$1" "$sum" "$(($(wc -c <"$work/blob.$1")))"
	mv "$work/blob.$1" "$work/oci/blobs/sha256/$sum"
}

# file_of DESCRIPTOR: prints where the blob is in the archive.
file_of() { sed 's|.*"sha256:\([0-9a-f]*\)".*|blobs/sha256/\1|' <<<"$1"; }

# instruction NAME: prints the arguments of the Dockerfile's instruction.
instruction() { sed -n "s/^$1 //p" "$here/../Dockerfile"; }

# each FORMAT WORD...: prints the words in the format, with commas between them.
each() {
	local all
	all=$(printf "$1," "${@:2}")
	echo "${all%,}"
}

# health OPTION: prints a duration of the health check in nanoseconds.
health() {
	[[ $(instruction HEALTHCHECK) =~ --$1=([0-9]+)([sm]) ]]
	if [ "${BASH_REMATCH[2]}" = m ]; then echo "$((BASH_REMATCH[1] * 60))000000000"; else echo "${BASH_REMATCH[1]}000000000"; fi
}

labels=$(sed -n 's/.*\(org\.opencontainers[a-z.]*\)=\("[^"]*"\).*/"\1":\2/p' "$here/../Dockerfile" | sed "s/\${VERSION}/$tag/" | paste -s -d , -)
settings=$(
	cat <<-END
		"Entrypoint":$(instruction ENTRYPOINT),"Cmd":$(instruction CMD),"Env":[$(each '"%s"' $(instruction ENV))],
		"ExposedPorts":{$(each '"%s/tcp":{}' $(instruction EXPOSE))},"Volumes":{$(each '"%s":{}' $(instruction VOLUME))},"Labels":{$labels},
		"Healthcheck":{"Test":["CMD",$(instruction 'HEALTHCHECK .* CMD' | tr -d '[')
		,"Interval":$(health interval),"Timeout":$(health timeout),
		"Retries":$(instruction HEALTHCHECK | sed 's/.*--retries=\([0-9]*\).*/\1/')}
	END
)

"$here/image-root.sh" "$work"
root=$work/bin/image/root
manifests=() images=()
for binary in "$@"; do
	platform="\"os\":\"linux\",\"architecture\":\"${binary%%=*}\""
	install -m 755 "${binary#*=}" "$root/polylog"
	pack "$root" "$work/layer.tar" bin data etc polylog usr
	layer=$(gzip -n "-${GZIP_LEVEL:-6}" <"$work/layer.tar" | blob layer.v1.tar+gzip)
	config=$(echo "{$platform,\"config\":{$settings},\"rootfs\":{\"type\":\"layers\",\"diff_ids\":[\"sha256:$(digest <"$work/layer.tar")\"]}}" | blob config.v1+json)
	manifest=$(echo "{\"schemaVersion\":2,\"mediaType\":\"application/vnd.oci.image.manifest.v1+json\",\"config\":{$config},\"layers\":[{$layer}]}" | blob manifest.v1+json)
	manifests+=("$manifest,\"platform\":{$platform}")
	# Docker's classic store has one platform under a tag, so each gets its own, and the first the plain one too.
	tags=("$name:$tag-${binary%%=*}")
	[ ${#images[@]} -gt 0 ] || tags+=("$name:$tag")
	images+=("\"Config\":\"$(file_of "$config")\",\"RepoTags\":[$(each '"%s"' "${tags[@]}")],\"Layers\":[\"$(file_of "$layer")\"]")
done

# index DESCRIPTOR...
index() { echo "{\"schemaVersion\":2,\"mediaType\":\"application/vnd.oci.image.index.v1+json\",\"manifests\":[$(each '{%s}' "$@")]}"; }
all=$(index "${manifests[@]}" | blob index.v1+json)
index "$all,\"annotations\":{\"io.containerd.image.name\":\"$name:$tag\",\"org.opencontainers.image.ref.name\":\"$tag\"}" >"$work/oci/index.json"
echo '{"imageLayoutVersion":"1.0.0"}' >"$work/oci/oci-layout"
echo "[$(each '{%s}' "${images[@]}")]" >"$work/oci/manifest.json"
pack "$work/oci" "$archive" oci-layout index.json manifest.json blobs
