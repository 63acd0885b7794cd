package server

import (
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestASingleNodeSaysThatItsDiskHangs(t *testing.T) {
	t.Parallel()
	var hangs atomic.Bool
	back := make(chan struct{})
	answer := sync.OnceFunc(func() { close(back) })
	defer answer()
	disk := vfs.NewFault(vfs.OS, func(op vfs.Op) error {
		if op.Kind == vfs.OpSync && hangs.Load() {
			<-back
		}
		return nil
	})
	b := launch(t, Options{Config: configure(t, settings{"storage.disk_timeout": "1s"}), watched: disk})
	hangs.Store(true)
	seed.Await(t, "the broker is not ready, and logs why", func() bool {
		code, text := b.get("/readyz")
		return code == http.StatusServiceUnavailable && strings.Contains(text, "the disk has not answered") &&
			b.logs.FilterMessageSnippet("until the disk answers").Len() == 1
	})
	for _, check := range []string{"aliveness-test/%2F", "health/checks/virtual-hosts", "healthchecks/node"} {
		r, err := http.Get("http://guest:guest@" + b.Addresses()["http"] + "/api/" + check)
		if err != nil {
			t.Fatal(err)
		}
		r.Body.Close()
		if r.StatusCode != http.StatusServiceUnavailable {
			t.Errorf("%s answers %s", check, r.Status)
		}
	}
	answer()
	seed.Await(t, "the broker is ready again", func() bool { return b.ready() == nil })
}
