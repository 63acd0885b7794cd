package config

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"
)

type podSpec struct {
	Grace      int `yaml:"terminationGracePeriodSeconds"`
	Containers []struct {
		Env []struct{ Name, Value string }
	}
}

// environ returns the variables of a pod with references resolved, as the kubelet does it.
func (p podSpec) environ(name string) (env []string) {
	provided := map[string]string{
		"NAMESPACE": "shop", "POLYLOG_NODE": name, "POLYLOG_CLUSTER_SECRET": "secret", "POLYLOG_USERS": "[{name: app, password: x}]",
	}
	var earlier []string
	for _, v := range p.Containers[0].Env {
		value := provided[v.Name] + strings.NewReplacer(earlier...).Replace(v.Value)
		earlier = append(earlier, "$("+v.Name+")", value)
		env = append(env, v.Name+"="+value)
	}
	return env
}

func TestTheShippedStatefulSetIsConfiguredRightly(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../deploy/kubernetes.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var set struct {
		Spec struct {
			Service  string `yaml:"serviceName"`
			Replicas int
			Template struct{ Spec podSpec }
		}
	}
	for document := range strings.SplitSeq(string(text), "---\n") { // Only the StatefulSet has these fields.
		if err := yaml.Unmarshal([]byte(document), &set); err != nil {
			t.Fatal(err)
		}
	}
	pod := set.Spec.Template.Spec
	for _, name := range []string{"polylog-0", "polylog-1", "polylog-2"} {
		c := load(t, "", pod.environ(name))
		address := name + "." + set.Spec.Service + ".shop.svc:7000"
		if c.Cluster.Advertise != address || !slices.Contains(c.Cluster.Seeds, address) || len(c.Cluster.Seeds) != set.Spec.Replicas {
			t.Errorf("%s is at %s, and the seeds are %q", name, c.Cluster.Advertise, c.Cluster.Seeds)
		}
		if len(c.Warnings) > 0 || time.Duration(pod.Grace)*time.Second <= c.Shutdown.Timeout {
			t.Errorf("%s has %d s to stop, and the warnings %q", name, pod.Grace, c.Warnings)
		}
	}
}
