package session

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
)

func TestACleanSessionEndsInOneTransactionUnlessItMayGainKeys(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		filter  string
		isLate  bool // a second subscription fails, and is ordered just before the disconnection
		commits int
	}{
		"plain":     {filter: "a/+", commits: 1},
		"shared":    {filter: "$share/g/a/+", commits: 3}, // the last one deletes the group
		"uncertain": {filter: "a/+", isLate: true, commits: 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newTestCluster(t, 3, nil)
				order, device := c.order.(*logtest.Order), &client{t: t}
				var err error
				device.s, _, err = c.nodes[1].Connect(Request{Namespace: "/", ClientID: "device", CleanStart: true, Sink: device})
				must(t, err)
				device.subscribe(Subscription{Filter: row.filter})
				synctest.Wait() // a group lists its node for turns in the background
				if row.isLate {
					order.Delay()
					go func() { synctest.Wait(); order.Cut() }()
					if device.s.save(device.s.durability(), logstore.Put(device.s.id.key(renewedPart), nil)) == nil {
						t.Fatal("the delayed commit has succeeded")
					}
					order.Mend()
					order.Hold()
					order.Arrive()
				}
				before := order.Len()
				go device.close()
				synctest.Wait()
				order.Release()
				c.expectNoSessionKeys()
				expect(t, "commits", order.Len()-before, fmt.Sprint(row.commits))
			})
		})
	}
}
