package kubernetes

import (
	"encoding/json"
	"fmt"
	"time"
)

// waitMax is how long a publisher may wait for a confirm in a planned step.
const waitMax = 5 * time.Second

var protocols = []string{"amqp", "kafka", "mqtt"}

// clientPod stays on node-1, which is never drained.
const clientPod = `kubectl create -f - <<END
apiVersion: v1
kind: Pod
metadata: {name: %[1]s, labels: {app: clients}}
spec:
  nodeName: node-1
  restartPolicy: Never
  securityContext: {runAsNonRoot: true, runAsUser: 1000, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: clients
      image: clients:1
      args: [%[1]s, polylog]
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      env:
        - {name: USERNAME, valueFrom: {secretKeyRef: {name: polylog, key: username}}}
        - {name: PASSWORD, valueFrom: {secretKeyRef: {name: polylog, key: password}}}
END`

// report is a client's account. Received counts the numbers from 0 up to the first gap.
type report struct {
	Confirmed, Received int
	Wait                time.Duration
}

func (n *namespace) ask(protocol, path string) (r report, err error) {
	text, err := n.try(fmt.Sprintf("kubectl get --raw /api/v1/namespaces/%s/pods/%s:8080/proxy/%s", n.name, protocol, path))
	if err != nil {
		return r, err
	}
	return r, json.Unmarshal([]byte(text), &r)
}

func (n *namespace) startClients() {
	for _, p := range protocols {
		n.run(fmt.Sprintf(clientPod, p))
	}
	n.run("kubectl wait --for condition=Ready pod -l app=clients --timeout 5m")
	n.step("the clients start", func() {})
}

// step does something while the clients work. Each must go on afterwards, and receive all that was
// confirmed. step returns the longest wait of a publisher.
func (n *namespace) step(name string, do func()) (longest time.Duration) {
	n.t.Helper()
	began := time.Now()
	do()
	waits := ""
	for _, p := range protocols {
		var wait time.Duration
		confirmed := -1
		await(n.t, "all messages by "+p+" after "+name, func() error {
			r, err := n.ask(p, "report")
			if err != nil {
				return err
			}
			if wait = max(wait, r.Wait); confirmed < 0 {
				confirmed = r.Confirmed
			}
			if r.Received <= confirmed || r.Confirmed == confirmed {
				return fmt.Errorf("%d were confirmed at its end and %d by now, and number %d is missing", confirmed, r.Confirmed, r.Received)
			}
			return nil
		})
		waits += fmt.Sprintf(", %s %.2f s", p, wait.Seconds())
		longest = max(longest, wait)
	}
	n.t.Logf("%s took %.0f s; longest waits%s", name, time.Since(began).Seconds(), waits[1:])
	return longest
}

func (n *namespace) plannedStep(name string, do func()) {
	n.t.Helper()
	if wait := n.step(name, do); wait >= waitMax {
		n.t.Errorf("%s: a publisher waited %v\n%s", name, wait, n.run("kubectl logs --prefix --tail 40 -l app=clients"))
	}
}

// wantAllStored reads every message once more, because a consumer may have got one that was lost
// later.
func (n *namespace) wantAllStored() {
	n.t.Helper()
	for _, p := range protocols {
		r, err := n.ask(p, "stored")
		must(n.t, err)
		if r.Received < r.Confirmed {
			n.t.Errorf("of %d messages by %s, number %d is not stored", r.Confirmed, p, r.Received)
		}
		n.t.Logf("%d messages by %s were confirmed", r.Confirmed, p)
	}
}
