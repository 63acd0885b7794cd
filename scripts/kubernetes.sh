#!/usr/bin/env bash
# Runs a real Kubernetes of three nodes on this machine, in namespaces of its own and without a way out to any network.
# It needs root on Debian, and micromamba, mamba or conda. All its files are in DIR, which must be new or empty.
# Usage: scripts/kubernetes.sh install                 download the programs
#        scripts/kubernetes.sh serve DIR [ARCHIVE]...  run until stopped, with these OCI archives loaded; DIR/ready appears when it works
#        scripts/kubernetes.sh run DIR COMMAND...      run a command, such as kubectl, helm or bash, in its network
#        scripts/kubernetes.sh load DIR ARCHIVE...     load further images
#        scripts/kubernetes.sh stop DIR                end it, with all pods
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
tools=$root/bin/kubernetes
usage() { sed -n '2,/^set /s/^# //p' "$0" >&2 && exit 2; }

# fill_with_debs LIST FOLDER: unpacks the packages without installing them, so that they start no service.
fill_with_debs() (
	local names deb
	names=$(cat "$1")
	cd "$2"
	apt-get download -qq $names 2>/dev/null || { as_root apt-get update -qq && apt-get download -qq $names; }
	for deb in *.deb; do dpkg -x "$deb" . && rm "$deb"; done
)

install_programs() (
	cd "$root"
	. scripts/install.sh
	PATH=$PATH:/usr/sbin have_all ip openssl || apt_install iproute2 openssl
	install_list kubernetes fill_from_conda_forge e2e/kubernetes/conda.txt "$tools/kubernetes"
	install_list kubernetes fill_with_debs e2e/kubernetes/debian.txt "$tools/containerd"
	scripts/chart.sh install
)

# Nothing is inherited, so no proxy and no other cluster's credentials reach the programs.
set_environment() {
	environment=(
		env -i "HOME=$dir/home" "KUBECONFIG=$dir/kubeconfig" "TERM=${TERM:-dumb}"
		"PATH=$dir/bin:$tools/helm/bin:$tools/kubernetes/bin:$tools/containerd/usr/bin:$PATH:/usr/sbin:/sbin"
	)
}

[ "${1-}" = install ] && { install_programs; exit; }
[ $# -ge 2 ] || usage
command=$1 dir=$(realpath -m "$2")
shift 2
set_environment
# The lock is held for as long as the namespaces exist, so a stale process id is never used.
runs() { [ -e "$dir/pid" ] && ! flock --nonblock --shared "$dir/pid" true; }
case $command in
serve)
	[ -z "$(ls -A "$dir" 2>/dev/null)" ] || { echo "kubernetes: $dir is not empty" >&2 && exit 1; }
	install_programs
	mkdir -p "$dir"/{bin,home,log}
	CGO_ENABLED=0 go -C "$root" build -trimpath -buildvcs=false -o "$dir/pause" ./e2e/kubernetes/pause
	"$root/scripts/oci-image.sh" "$dir/pause.tar" localhost/pause:1 "$(go env GOHOSTARCH)=$dir/pause"
	exec 9>"$dir/pid"
	flock 9
	echo $$ >&9
	exec "${environment[@]}" unshare --net --pid --mount --uts --ipc --mount-proc --kill-child \
		"$root/scripts/kubernetes-inside.sh" "$dir" "$tools/containerd" "$dir/pause.tar" "$@"
	;;
run)
	runs || { echo "kubernetes: none runs in $dir" >&2 && exit 1; }
	exec "${environment[@]}" nsenter --target "$(cat "$dir/pid")" --net "$@"
	;;
load)
	for archive in "$@"; do
		for socket in "$dir"/node-*/containerd.sock; do
			"$0" run "$dir" ctr --address "$socket" --namespace k8s.io images import "$archive" >/dev/null
		done
	done
	;;
stop)
	runs || exit 0
	touch "$dir/stop"
	flock --shared "$dir/pid" true
	;;
*) usage ;;
esac
