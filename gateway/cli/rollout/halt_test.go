package rollout

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync"
	"testing"
	"time"
)

// kubernetes serves a StatefulSet that updates from the revision old, unless update is old too.
// TestOnKubernetes runs Halt against the real one.
type kubernetes struct {
	mu        sync.Mutex
	pods      []string // each is a revision, with " down" after it if the pod is not ready
	update    string
	variable  string // that the revision old sets
	partition int
	isOwned   bool
	looks     int
	giveUp    func()
}

func (k *kubernetes) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	k.mu.Lock()
	defer k.mu.Unlock()
	index := int(r.URL.Path[len(r.URL.Path)-1] - '0')
	switch r.Method + " " + path.Base(path.Dir(r.URL.Path)) {
	case "GET statefulsets":
		if k.looks++; k.looks > 10 {
			k.giveUp()
		}
		if k.pods == nil {
			http.NotFound(w, r)
			return
		}
		owners := `{"manager": "helm"}`
		if k.isOwned {
			owners += `, {"manager": "` + manager + `"}`
		}
		fmt.Fprintf(w, `{"metadata": {"managedFields": [%s]}, "status": {"currentRevision": "old", "updateRevision": %q},
			"spec": {"replicas": %d, "updateStrategy": {"rollingUpdate": {"partition": %d}}}}`, owners, k.update, len(k.pods), k.partition)
	case "PATCH statefulsets":
		var operations []struct {
			Op, Path string
			Value    json.RawMessage
		}
		json.NewDecoder(r.Body).Decode(&operations)
		for _, o := range operations {
			if o.Op == "remove" && o.Path == "/metadata/managedFields/1" {
				k.isOwned = false
			} else if _, err := fmt.Sscanf(string(o.Value), `{"partition": %d}`, &k.partition); err == nil {
				k.isOwned = true
			}
		}
	case "GET controllerrevisions":
		fmt.Fprintf(w, `{"data": {"env": [{"name": %q}]}}`, k.variable)
	case "GET pods":
		revision, isDown := strings.CutSuffix(k.pods[index], " down")
		fmt.Fprintf(w, `{"metadata": {"labels": {"controller-revision-hash": %q}}, "status": {"conditions": [{"type": "Ready", "status": %q}]}}`,
			revision, map[bool]string{false: "True", true: "False"}[isDown])
	case "DELETE pods":
		if index < k.partition {
			k.pods[index] = "old"
		}
	}
}

func TestHaltEndsOnlyWhenNoSecondPodWouldStop(t *testing.T) {
	t.Parallel()
	const clustered, alone = "POLYLOG_CLUSTER_SEEDS", "POLYLOG_NODE"
	for _, c := range []struct {
		name, pods, update, variable string
		wantPods                     string
		wantPartition                int
		wantError                    string
	}{
		{"the first install", "", "", "", "", 0, ""},
		{"all are ready", "old,old,old", "old", clustered, "old,old,old", 0, ""},
		{"between two pods", "old,old,new", "new", clustered, "old,old,new", 3, ""},
		{"the last is broken", "old,old,new down", "new", clustered, "old,old,new down", 3, ""},
		{"the middle is broken", "old,new down,new", "new", clustered, "old,old,new", 3, ""},
		{"the first is broken", "new down,new,new,new,new", "new", clustered, "old,new,new,new,new", 5, ""},
		{"all are down", "old down,old down,old down", "old", clustered, "old down,old down,old down", 0, ""},
		{"no update broke it", "old,old down,old", "old", clustered, "old,old down,old", 0, "polylog-1 is not ready"},
		{"another is down", "old down,old,new", "new", clustered, "old down,old,new", 3, "polylog-0 is not ready"},
		{"the last and another", "old,old down,old,old,new down", "new", clustered, "old,old down,old,old,new down", 5, "polylog-1 is not ready"},
		{"a single node grows", "new,new down,new", "new", alone, "new,new down,new", 0, "polylog-1 is not ready"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			k := &kubernetes{update: c.update, variable: c.variable, giveUp: cancel}
			if c.pods != "" {
				k.pods = strings.Split(c.pods, ",")
			}
			server := httptest.NewServer(k)
			api := &API{url: server.URL, namespace: "shop", client: server.Client(), pause: time.Millisecond}
			err := api.Halt(ctx, "polylog", io.Discard)
			server.Close()
			if (err == nil) != (c.wantError == "") || !strings.Contains(fmt.Sprint(err), c.wantError) {
				t.Errorf("got the error %v, want %q", err, c.wantError)
			}
			k.mu.Lock()
			defer k.mu.Unlock()
			if pods := strings.Join(k.pods, ","); pods != c.wantPods || k.partition != c.wantPartition || k.isOwned {
				t.Errorf("the pods are %s, and the partition is %d (owned: %t); want %s and %d", pods, k.partition, k.isOwned, c.wantPods, c.wantPartition)
			}
		})
	}
}
