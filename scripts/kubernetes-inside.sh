#!/usr/bin/env bash
# Process 1 of the namespaces that kubernetes.sh makes. When it ends, the kernel ends all that it has started.
# The nodes share one network: a bridge with 10.244.0.N for node-N, and 10.244.N.x for its pods. There is no default route.
set -euo pipefail
[ $$ = 1 ] || { echo 'use scripts/kubernetes.sh' >&2 && exit 2; }
dir=$1 debian=$2
shift 2
nodes='1 2 3' api=10.244.0.1 volumes=40
trap exit INT TERM

# start NAME COMMAND...
start() { "${@:2}" >"$dir/log/$1" 2>&1 & }

# await WHAT COMMAND...
await() {
	local until=$((SECONDS + 300))
	until "${@:2}" >"$dir/log/await" 2>&1; do
		[ ! -e "$dir/stop" ] || exit 0
		[ $SECONDS -lt $until ] || { echo "kubernetes: $1 did not start; see $dir/log" >&2 && exit 1; }
		sleep 1
	done
}

# Outside of $dir, only the settings of this network can be changed.
confine() {
	local setting place
	hostname kubernetes
	mount --bind "$dir" "$dir"
	mount --bind /proc/sys /proc/sys
	mount --bind /proc/sys/net /proc/sys/net
	mount -o remount,bind,ro /proc/sys
	# A kubelet insists on these values, and is shown files that have them.
	for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
		kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
		place=$dir/sysctl/${setting%=*}
		mkdir -p "${place%/*}"
		echo "${setting#*=}" >"$place"
		mount --bind "$place" "/proc/sys/${setting%=*}"
	done
	echo "nameserver $api" >"$dir/resolv.conf"
	mount --bind "$dir/resolv.conf" /etc/resolv.conf
	for place in / $(findmnt --list --submounts --noheadings --output TARGET /sys); do mount -o remount,bind,ro "$place"; done
	mkdir "$dir/tmp"
	export TMPDIR=$dir/tmp
	private_folders "$dir/control"
}

# private_folders FOLDER
private_folders() {
	mkdir -p "$1"/{lib,log}
	mount -t tmpfs tmpfs /run
	mount --bind "$1/lib" /var/lib
	mount --bind "$1/log" /var/log
}

network() {
	local n name
	ip link set lo up
	ip link add pods address 02:00:00:00:00:01 type bridge
	for n in $nodes; do ip address add "10.244.0.$n/16" dev pods; done
	ip link set pods up
	ip route add 10.96.0.0/16 dev pods
	echo 1 >/proc/sys/net/ipv4/ip_forward
	echo 1 >/proc/sys/net/bridge/bridge-nf-call-iptables
	local libraries=("$debian"/usr/lib/*-linux-gnu)
	for name in iptables{,-save,-restore} ip6tables{,-save,-restore}; do
		printf '#!/bin/sh\nLD_LIBRARY_PATH=%q XTABLES_LIBDIR=%q exec %q %s "$@"\n' \
			"$libraries" "$libraries/xtables" "$debian/usr/sbin/xtables-legacy-multi" "$name" >"$dir/bin/$name"
	done
	# With read-only cgroups runc works only as it would for a user, and enforces no limits.
	printf '#!/bin/sh\nexec %q --rootless=true "$@"\n' "$debian/usr/sbin/runc" >"$dir/bin/runc"
	chmod +x "$dir"/bin/*
}

control_plane() {
	local token
	token=$(openssl rand -hex 16)
	openssl req -x509 -newkey rsa:2048 -nodes -days 30 -subj /CN=kubernetes -addext "subjectAltName=IP:$api,IP:10.96.0.1" \
		-keyout "$dir/key.pem" -out "$dir/cert.pem" 2>/dev/null
	(
		umask 077
		echo "$token,admin,admin,system:masters" >"$dir/tokens"
		cat >"$KUBECONFIG" <<-END
			apiVersion: v1
			kind: Config
			clusters: [{name: test, cluster: {server: "https://$api:6443", certificate-authority: "$dir/cert.pem"}}]
			users: [{name: admin, user: {token: "$token"}}]
			contexts: [{name: test, context: {cluster: test, user: admin}}]
			current-context: test
		END
	)
	start etcd etcd --data-dir /run/etcd --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 \
		--listen-peer-urls http://127.0.0.1:2380 --initial-advertise-peer-urls http://127.0.0.1:2380 --initial-cluster default=http://127.0.0.1:2380
	start apiserver kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $api --bind-address $api \
		--tls-cert-file "$dir/cert.pem" --tls-private-key-file "$dir/key.pem" --token-auth-file "$dir/tokens" --authorization-mode RBAC \
		--service-account-issuer https://kubernetes.default.svc --service-account-key-file "$dir/key.pem" \
		--service-account-signing-key-file "$dir/key.pem" --service-cluster-ip-range 10.96.0.0/16 --kubelet-preferred-address-types InternalIP \
		--feature-gates SizeBasedListCostEstimate=false # It needs a newer etcd.
	await 'the API server' kubectl get --raw /readyz
	start controllers kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 \
		--root-ca-file "$dir/cert.pem" --service-account-private-key-file "$dir/key.pem" --flex-volume-plugin-dir /var/lib/plugins
	start scheduler kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
}

# node N ARCHIVE...: runs in a mount namespace of its own.
node() {
	local n=$1 home=$dir/node-$1 archive
	shift
	hostname "node-$n"
	private_folders "$home"
	mkdir "$home/cni"
	cat >"$home/cni/pods.conflist" <<-END
		{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "pods", "hairpinMode": true, "ipam": {
		  "type": "host-local", "routes": [{"dst": "0.0.0.0/0", "gw": "$api"}],
		  "ranges": [[{"subnet": "10.244.0.0/16", "rangeStart": "10.244.$n.1", "rangeEnd": "10.244.$n.254", "gateway": "$api"}]]}}]}
	END
	cat >"$home/containerd.toml" <<-END
		version = 2
		disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
		grpc.address = "$home/containerd.sock"
		[plugins."io.containerd.grpc.v1.cri"]
		sandbox_image = "localhost/pause:1"
		restrict_oom_score_adj = true
		disable_cgroup = true
		disable_apparmor = true
		cni = {bin_dir = "$debian/usr/lib/cni", conf_dir = "$home/cni"}
	END
	cat >"$home/kubelet.yaml" <<-END
		apiVersion: kubelet.config.k8s.io/v1beta1
		kind: KubeletConfiguration
		address: 10.244.0.$n
		healthzPort: 0
		authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
		authorization: {mode: AlwaysAllow}
		containerRuntimeEndpoint: unix://$home/containerd.sock
		clusterDNS: [$api]
		clusterDomain: cluster.local
		resolvConf: ""
		volumePluginDir: /var/lib/plugins
		failCgroupV1: false
		failSwapOn: false
		oomScoreAdj: 0
		cgroupsPerQOS: false
		enforceNodeAllocatable: []
		protectKernelDefaults: true
		makeIPTablesUtilChains: false
		localStorageCapacityIsolation: false
		evictionHard: {memory.available: 1Mi}
		imageGCHighThresholdPercent: 100
		syncFrequency: 10s
	END
	start "containerd-$n" containerd --config "$home/containerd.toml"
	await "containerd of node-$n" ctr --address "$home/containerd.sock" version
	for archive in "$@"; do ctr --address "$home/containerd.sock" --namespace k8s.io images import "$archive" >/dev/null; done
	exec kubelet --config "$home/kubelet.yaml" --kubeconfig "$KUBECONFIG" --node-ip "10.244.0.$n" --housekeeping-interval 1m >"$dir/log/kubelet-$n" 2>&1
}

services() {
	cat >"$dir/proxy.yaml" <<-END
		apiVersion: kubeproxy.config.k8s.io/v1alpha1
		kind: KubeProxyConfiguration
		clientConnection: {kubeconfig: "$KUBECONFIG"}
		hostnameOverride: node-1
		clusterCIDR: 10.244.0.0/16
		oomScoreAdj: 0
		conntrack: {maxPerCore: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
	END
	start proxy kube-proxy --config "$dir/proxy.yaml"
	# CoreDNS forwards nothing, and caches no name of the cluster.
	printf '.:53 {\n bind %s\n errors\n kubernetes cluster.local in-addr.arpa {\n  kubeconfig %s test\n }\n}\n' $api "$KUBECONFIG" >"$dir/Corefile"
	start coredns coredns -conf "$dir/Corefile"
}

# Each volume can be used on every node, like a disk of a cloud.
storage() {
	local n
	cat <<-END
		apiVersion: storage.k8s.io/v1
		kind: StorageClass
		metadata: {name: standard, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
		provisioner: kubernetes.io/no-provisioner
	END
	for n in $(seq $volumes); do
		mkdir -p "$dir/volumes/$n"
		cat <<-END
			---
			apiVersion: v1
			kind: PersistentVolume
			metadata: {name: volume-$n}
			spec: {storageClassName: standard, accessModes: [ReadWriteOnce], capacity: {storage: 1Ti}, local: {path: "$dir/volumes/$n"},
			  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}}
		END
	done
}

confine
network
control_plane
export dir debian api
export -f node start await private_folders
for n in $nodes; do unshare --mount --uts bash -euc 'node "$@"' node "$n" "$@" & done
storage | kubectl create -f - >/dev/null
for n in $nodes; do await "node-$n" kubectl wait --for condition=Ready "node/node-$n"; done
services
await 'the service account' kubectl get serviceaccount default
await kube-proxy bash -c 'iptables-save | grep -q default/kubernetes'
touch "$dir/ready"
echo 'kubernetes: ready'
until [ -e "$dir/stop" ]; do sleep 1; done
