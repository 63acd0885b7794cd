package session

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
)

func TestARelayedMessageGetsTheDotsOfItsSubscribers(t *testing.T) {
	for _, c := range []struct{ filters, key, want string }{
		{"", "v1.0.alarm", "v1.0.alarm"},
		{"v1/0/+", "v1.0.alarm", "v1.0.alarm"},
		{"v1.0/#", "v1.0.alarm", "v1/0.alarm"},
		{"v1.0/#", "v1/0.alarm", "v1/0.alarm"},
		{"v1.0/#", "v1.0", "v1/0"},
		{"v1.0/#", "v1.01.alarm", "v1.01.alarm"},
		{"v1.0/# #", "v1.0.alarm", "v1/0.alarm"},
		{"$share/g/+/10.0.0.7/cmd", "ip.10.0.0.7.cmd", "ip.10/0/0/7.cmd"},
		{"ip/+/cmd", "ip.10.0.0.7.cmd", "ip.10.0.0.7.cmd"},
		{"v1.0/# v1.0/a.b", "v1.0.a.b", "v1/0.a/b"},
		{"plant.a.temp plant/+/temp", "plant.a.temp", "plant/a/temp plant.a.temp"},
		{"# +/x", "$own.x", "$own.x"},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := newTestCluster(t, 1, nil).nodes[0]
			device := n.connect("device", 60, 1)
			for filter := range strings.FieldsSeq(c.filters) {
				device.subscribe(Subscription{Filter: filter, QoS: 1})
			}
			if got := bytes.Join(n.RelayedKeys("/", []byte(c.key)), []byte(" ")); string(got) != c.want {
				t.Errorf("with the filters %q, the key %q becomes %q, not %q", c.filters, c.key, got, c.want)
			}
		})
	}
}
