package gateway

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
	answer()
	seed.Await(t, "the broker is ready again", func() bool { return b.ready() == nil })
}
