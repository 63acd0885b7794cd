#!/usr/bin/env bash
# Installs the S3 servers that tiered storage is tested with under bin/buckets, from conda-forge. The
# arguments name garage or seaweedfs; the default is both. e2e/harness starts them. The exit status
# is 3 if the machine has none of micromamba, mamba and conda.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/install.sh

[ $# -gt 0 ] || set -- garage seaweedfs
for server in "$@"; do
	list=e2e/harness/$server-conda.txt
	[[ $server =~ ^(garage|seaweedfs)$ ]] || {
		printf 'buckets: unknown server %q; garage and seaweedfs are known\n' "$server" >&2
		exit 2
	}
	changed "$list" "bin/buckets/$server" || continue
	command -v micromamba mamba conda >/dev/null || {
		echo "buckets: $server comes from conda-forge; install micromamba, mamba or conda" >&2
		exit 3
	}
	install_list buckets fill_from_conda_forge "$list" "bin/buckets/$server"
done
