package kubernetes

import (
	"fmt"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/logstore/seed"
)

const (
	// install shortens the pause between two restarts, which is harder on the clients.
	install = "helm install polylog deploy/chart --set minReadySeconds=5 "
	upgrade = "helm upgrade polylog deploy/chart --reset-then-reuse-values "
	crossed = "MQTT received what was sent by AMQP, Kafka, MQTT"
)

// The test needs root on Debian, and conda-forge. Its parts take turns, because they share the
// nodes.
func TestOnKubernetes(t *testing.T) {
	seed.Soak(t)
	c := startCluster(t)
	t.Run("defaults", func(t *testing.T) { testDefaults(c.namespace(t, "defaults")) })
	t.Run("day-two", func(t *testing.T) { testDayTwo(c.namespace(t, "day-two")) })
	t.Run("options", func(t *testing.T) { testOptions(c.namespace(t, "options")) })
	t.Run("rollback", func(t *testing.T) { testRollback(c.namespace(t, "rollback")) })
	t.Run("subchart", func(t *testing.T) { testSubchartAndRepair(c.namespace(t, "subchart")) })
	t.Run("manifest", func(t *testing.T) { testManifest(c.namespace(t, "manifest")) })

	// The network has no way out, so the kernel counts each attempt to reach an outside address.
	for line := range strings.Lines(execute(t, "scripts/kubernetes.sh", "run", c.dir, "nstat", "-asz", "IpOutNoRoutes", "IpExtInNoRoutes")) {
		if counter := strings.Fields(line); len(counter) > 1 && counter[1] != "0" {
			t.Errorf("something has tried to leave the cluster: %s", line)
		}
	}
}

func testDefaults(n *namespace) {
	n.refuses(install+"--set config.retention.tme=1h", "retention.tme", "did you mean")
	n.run("helm uninstall polylog")
	printed := n.follow(n.run("helm install polylog deploy/chart"))
	must(n.t, hasAll(printed, []string{crossed, `"routed":true`, "Hello"}))

	// Even a client in the broker's own pod needs a login, and guest is none.
	n.refuses("echo guest | kubectl exec -i polylog-0 -- /polylog probe -user guest -password-file -", "403")
	n.refuses("kubectl exec polylog-0 -- /polylog bench mqtt -messages 1 -patience 3s", "refused the connection")
	n.refuses("kubectl exec polylog-0 -- /polylog bench kafka -messages 1 -patience 3s")
	n.shows(`secret() { kubectl get secret polylog -o jsonpath={.data.monitoring-$1} | base64 -d; }
		for pod in $(kubectl get pod -l app=polylog -o jsonpath={..podIP}); do
			curl -sf -u $(secret username):$(secret password) http://$pod:15672/metrics/per-object
		done`, `rabbitmq_queue_messages_ready{vhost="/",queue="hello"} 1`)

	const state = "kubectl get secret polylog -o jsonpath={.data}; kubectl get pod -l app=polylog -o jsonpath={..metadata.uid}"
	before := n.run(state)
	n.refuses(upgrade+"--set config.retention.time=soon", "retention.time", "soon")
	n.refuses(upgrade+"--set persistence.size=60Gi", "persistence", "--cascade=orphan")
	n.refuses(upgrade+"--set replicas=1", "replicas", "cannot shrink")
	n.run("kubectl delete statefulset polylog --cascade=orphan; " + upgrade + "--set persistence.size=60Gi")
	n.settle(3)
	if n.run(state) != before {
		n.t.Error("the secret or the pods have changed")
	}

	n.run("helm uninstall polylog --wait; kubectl wait --for delete pod -l app=polylog --timeout 2m")
	n.refuses(install+"--set replicas=1", "data-polylog-2 is left")
	n.run(install)
	n.settle(3)
	n.shows("kubectl exec polylog-0 -- /polylog queue peek hello", "Hello")

	n.run("kubectl scale statefulset polylog --replicas=0; kubectl wait --for delete pod -l app=polylog --timeout 2m")
	n.refuses(upgrade+"--force-conflicts --set replicas=1", "data-polylog-2 is left")
	n.refuses(upgrade+"--force-conflicts --set replicas=5", "start with 3")
	n.run(upgrade + "--force-conflicts --set replicas=3")
	n.settle(3)
	n.shows("kubectl exec polylog-0 -- /polylog queue peek hello", "Hello")

	n.run("kubectl delete statefulset polylog --cascade=foreground; kubectl create -f - <<END" + example(n.t, "Disaster recovery after losing a majority") + "END")
	n.run("kubectl wait pod/recover --for jsonpath={.status.phase}=Succeeded --timeout 2m")
	n.run("kubectl delete pod recover; kubectl delete pvc data-polylog-1 data-polylog-2")
	n.refuses(upgrade+"--set replicas=5", "start with 3")
	n.run(upgrade + "--set replicas=3")
	n.settle(3)
	n.shows("kubectl exec polylog-2 -- /polylog queue peek hello", "Hello")
}

func testDayTwo(n *namespace) {
	released := n.t.TempDir()
	n.run("git archive " + harness.LastRelease + " deploy | tar -x -C " + released + "; cd " + released + "; " + install + "--set image.tag=released")
	n.settle(3)
	n.startClients()
	n.plannedStep("the upgrade from the last release", func() {
		n.run(upgrade + "--set image.tag=latest --set config.cluster.tls=false")
		n.settle(3)
		n.shows("helm test polylog --logs", crossed)
	})
	n.step("the switch to TLS", func() {
		n.run(`kubectl patch secret polylog -p '{"stringData": {"cluster-secret": "a new secret for TLS"}}'`)
		n.run(upgrade + "--set config.cluster.tls=true; kubectl delete pod -l app=polylog")
		n.settle(3)
		n.shows("kubectl get secret polylog -o jsonpath={.data.cluster-secret} | base64 -d", "a new secret for TLS")
	})
	n.plannedStep("growing to five", func() {
		n.run(upgrade + "--set replicas=5")
		n.settle(5)
	})
	n.refuses(upgrade+"--set replicas=3", "replicas=4 and leaving=polylog-4")
	// The new voter's copy of the replicated log may go to a node that leaves in the next step.
	n.plannedStep("a lost volume of five", func() { n.loseVolume("polylog-1", 5) })
	n.plannedStep("shrinking to three", func() {
		notes := n.run(upgrade + "--set replicas=4,leaving=polylog-4")
		n.refuses(upgrade+"--set replicas=3,leaving=polylog-3", "polylog-4 has not left")
		n.follow(notes)
		n.settle(4)
		n.follow(n.run(upgrade + "--set replicas=3,leaving=polylog-3"))
		n.settle(3)
	})
	n.plannedStep("a lost volume of three", func() { n.loseVolume("polylog-0", 3) })
	n.plannedStep("draining two nodes", func() {
		// The pod of node-2 joins that of node-3, so the second drain must wait for the budget.
		n.run("kubectl cordon node-1; kubectl drain node-2 --timeout 5m; kubectl uncordon node-1")
		n.settle(3)
		n.run("kubectl drain node-3 --timeout 5m")
		n.settle(3)
		n.run("kubectl uncordon node-2 node-3")
	})
	n.plannedStep("a deleted pod", func() {
		n.run("kubectl delete pod polylog-2")
		n.settle(3)
	})
	if restarts := n.run("kubectl get pod -l app=polylog -o jsonpath={..restartCount}"); restarts != "0 0 0" {
		n.t.Errorf("the brokers were restarted %s times", restarts)
	}
	n.step("a killed broker", func() {
		n.run(`set -- $(kubectl get pod polylog-1 -o jsonpath='{.spec.nodeName} {..containerID}')
			ctr --address ` + n.dir + `/$1/containerd.sock --namespace k8s.io tasks kill --signal KILL ${2#*//}`)
		n.eventually("kubectl get pod polylog-1 -o jsonpath={..restartCount}", "1")
		n.settle(3)
	})
	n.wantAllStored()
}

func (n *namespace) loseVolume(pod string, nodes int) {
	volume := "kubectl get pvc data-" + pod + " -o jsonpath={.spec.volumeName}"
	before := n.run(volume)
	n.run("kubectl delete pvc data-" + pod + " --wait=false; kubectl delete pod " + pod)
	n.settle(nodes)
	if n.run(volume) == before {
		n.t.Fatalf("%s still has the volume %s", pod, before)
	}
}

// withoutPod deletes a pod, and keeps its successor from starting while f runs.
func (n *namespace) withoutPod(pod string, f func()) {
	defer n.run("kubectl uncordon node-1 node-2 node-3")
	n.run("kubectl cordon node-1 node-2 node-3; kubectl delete pod " + pod)
	f()
}

// testOptions begins with one node that serves only TLS, also outside the cluster, and grows it to
// three.
func testOptions(n *namespace) {
	files := n.t.TempDir()
	issue := func(name string) (ca string) {
		n.run(fmt.Sprintf(`cd %s; %s certs %s -host polylog.options.svc -host '*.polylog-nodes.options.svc' -host 10.244.0.1 -host 10.244.0.2 -host 10.244.0.3
			kubectl create secret tls certificate --cert %[3]s/server.pem --key %[3]s/server.key --dry-run=client -o yaml | kubectl apply -f -`,
			files, n.binary, name))
		return files + "/" + name + "/ca.pem"
	}
	ca := issue("first")
	n.run(`echo '{"queues": [{"vhost": "/", "name": "defined", "durable": true}]}' >` + files + "/definitions.json\n" +
		install + "--set-file definitions=" + files + `/definitions.json --values - <<END
replicas: 1
tls: {secretName: certificate}
config: {amqp: {listen: ""}, kafka: {listen: ""}, mqtt: {listen: ""}, websocket: {listen_tls: ":8084"}}
service: {type: NodePort}
kafka: {external: {type: NodePort, address: "{hostIP}:3109{index}"}}
networkPolicy: {enabled: true}
END
		kubectl rollout status statefulset/polylog`)
	n.shows("helm test polylog --logs", crossed)
	n.shows("kubectl exec polylog-0 -- /polylog topic create kept; kubectl exec polylog-0 -- /polylog topic list", "defined")

	// This client runs outside the cluster, where no name of a pod resolves.
	probe := `port() { echo tls://10.244.0.1:$(kubectl get service polylog -o jsonpath="{.spec.ports[?(@.name=='$1')].nodePort}"); }
		kubectl get secret polylog -o jsonpath={.data.password} | base64 -d |
		` + n.binary + " probe -user admin -password-file - -amqp $(port amqps) -mqtt $(port mqtts) -kafka tls://10.244.0.1:31090 -timeout 10s -ca "
	n.shows(probe+ca, crossed)
	ca = issue("second")
	n.eventually(probe+ca, crossed)
	n.shows("kubectl get pod polylog-0 -o jsonpath=restarts={..restartCount}", "restarts=0")

	n.refuses(upgrade+"--set replicas=5", "grow to 3 first")
	notes := n.run(upgrade + "--set replicas=3")
	n.refuses(upgrade+"--set replicas=5", "grow to 3 first")
	n.withoutPod("polylog-0", func() { n.refuses(upgrade+"--set replicas=5", "wait until three are ready") })
	n.follow(notes)
	n.settle(3)
	n.run(upgrade + "--set replicas=5 --dry-run=server")
	n.shows(probe+ca, crossed)
	n.shows("kubectl exec polylog-2 -- /polylog topic list", "kept")
}

// testRollback breaks an upgrade at the middle pod, and then rolls it back or corrects it.
func testRollback(n *namespace) {
	n.run(install)
	n.settle(3)
	// Each pod of the new revision imports a file that is named after it, and the middle one's is
	// missing.
	n.run(`kubectl create configmap files --from-literal polylog-2='{"queues": []}'`)
	const broken = `--values - <<'END'
extraEnv: [{name: POLYLOG_DEFINITIONS, value: /files/$(POLYLOG_NODE)}]
extraVolumes: [{name: files, configMap: {name: files}}]
extraVolumeMounts: [{name: files, mountPath: /files}]
END`
	for _, mend := range []string{"helm rollback polylog", upgrade + "--set extraEnv=null"} {
		n.run(upgrade + broken)
		n.eventually("kubectl get pod polylog-1 -o jsonpath={..lastState.terminated.reason}", "Error")
		n.run(mend + ` & helm=$!
			until [ -z "$(jobs -r)" ] && kubectl rollout status statefulset/polylog --timeout 1s; do
				pods=$(kubectl get pods -l app=polylog --no-headers)
				[ "$(grep -c '1/1 *Running' <<<"$pods")" -ge 2 ] || { echo "$pods"; exit 1; }
				sleep 0.5
			done
			wait $helm`)
		n.settle(3)
		if specs := n.run("kubectl get pods -l app=polylog -o yaml"); strings.Contains(specs, "POLYLOG_DEFINITIONS") {
			n.t.Fatalf("after %s, a pod still has the broken revision", mend)
		}
	}
}

// testSubchartAndRepair installs one node with a Secret of its parent chart, and damages a message.
func testSubchartAndRepair(n *namespace) {
	parent := n.t.TempDir()
	n.run(`mkdir ` + parent + `/{charts,templates}; cp -RL deploy/chart ` + parent + `/charts/polylog; cd ` + parent + `
		echo '{apiVersion: v2, name: shop, version: 1.0.0}' >Chart.yaml
		echo 'polylog: {existingSecret: login, replicas: 1}' >values.yaml
		kubectl create secret generic login --dry-run=client -o yaml --from-literal cluster-secret=between-nodes \
			--from-literal users='[{name: app, password: secret, tags: [administrator]}]' \
			--from-literal username=app --from-literal password=secret >templates/secret.yaml
		helm install polylog . --wait`)
	n.run(`api=http://app:secret@$(kubectl get pod polylog-0 -o jsonpath={.status.podIP}):15672/api
		for queue in damaged sound; do
			curl -sf -X PUT -H content-type:application/json -d '{"durable": true}' $api/queues/%2F/$queue
			curl -sf -H content-type:application/json $api/exchanges/%2F/amq.default/publish \
				-d '{"routing_key": "'$queue'", "payload": "body-of-'$queue'", "payload_encoding": "string", "properties": {}}'
		done
		kubectl delete pod polylog-0; kubectl wait --for condition=Ready pod/polylog-0 --timeout 2m
		volume=$(kubectl get pv $(kubectl get pvc data-polylog-0 -o jsonpath={.spec.volumeName}) -o jsonpath={.spec.local.path})
		IFS=: read -r file at _ < <(grep -Habo body-of-damaged $volume/polylog/*.seg)
		printf X | dd of=$file bs=1 seek=$at conv=notrunc`)
	n.run("helm upgrade polylog " + parent + " --set polylog.repair=true; kubectl rollout status statefulset/polylog")
	n.shows("kubectl logs polylog-0 -c repair", "damaged")
	n.shows("kubectl exec polylog-0 -- /polylog queue peek damaged; kubectl exec polylog-0 -- /polylog queue peek sound", "body-of-sound")
}

// testManifest applies the present manifest over that of the last release, and then hands it to
// Helm.
func testManifest(n *namespace) {
	apply := func(source, tag string) {
		n.run(source + " | sed -e 's|registry.example.org/polylog:VERSION|polylog:" + tag + "|' -e 's/minReadySeconds: 60/minReadySeconds: 5/' | kubectl apply -f -")
		n.settle(3)
	}
	n.run(`kubectl create secret generic polylog --from-literal cluster-secret=between-nodes --from-literal users='[{name: app, password: secret}]' \
		--from-literal username=app --from-literal password=secret`)
	apply("git show "+harness.LastRelease+":deploy/kubernetes.yaml", "released")
	n.startClients()
	n.plannedStep("applying the new manifest", func() {
		apply(`sed 's/^          kafka:$/          cluster: {tls: false}\n&/' deploy/kubernetes.yaml`, "latest")
	})
	n.plannedStep("moving to Helm", func() {
		n.run(install + "--take-ownership --force-conflicts --set existingSecret=polylog --set config.cluster.tls=false")
		n.settle(3)
	})
	n.shows("helm test polylog --logs", crossed)
	n.wantAllStored()
}
