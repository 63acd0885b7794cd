package session

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestExpiredRetainedMessagesAreDeletedInTimeForErasure(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1, nil)
		cluster.change = func(o *Options) { o.EraseAfter = 12 * time.Second }
		cluster.crash(nil)
		n := cluster.nodes[0]
		lasting, brief := reading("site/a", 1, 1), reading("site/b", 2, 1)
		lasting.Retain, brief.Retain, brief.Expires, brief.Expiry = true, true, true, 2
		n.connect("source", 0, 0).publish(lasting, brief)
		expect(t, "retained messages", n.store.Count(retainedPrefix), "2")
		time.Sleep(2*time.Second + n.opts.EraseAfter/3)
		expect(t, "retained messages after the expiry", n.store.Count(retainedPrefix), "1")
	})
}
