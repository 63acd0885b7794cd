package access

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// twoNodes returns two nodes that know the user app, and a function that holds the second one back.
func twoNodes(t *testing.T) (here, there *fixture, lag func(time.Duration)) {
	order := logtest.New()
	lagging := order.Node()
	here = openFixture(t, logstore.Options{FS: vfs.NewMem(), Sequencer: order})
	there = openFixture(t, logstore.Options{FS: vfs.NewMem(), Sequencer: lagging})
	here.permit("app", "", "", "^old$")
	return here, there, func(d time.Duration) {
		lagging.Hold()
		time.AfterFunc(d, lagging.Release)
	}
}

func TestANodeCatchesUpBeforeItRefuses(t *testing.T) {
	for name, allow := range map[string]func(*Principal) error{
		"a queue":        func(p *Principal) error { return p.Allow(Read, QueueNamed("new")) },
		"a key":          func(p *Principal) error { return p.AllowKey(Publish, "x", "new") },
		"a publish":      func(p *Principal) error { return p.AllowMQTTPublish([]byte("new")) },
		"a subscription": func(p *Principal) error { return p.AllowMQTTSubscribe("new") },
		"a tag":          func(p *Principal) error { return p.AllowTag(TagMonitoring) },
	} {
		synctest.Test(t, func(t *testing.T) {
			here, there, lag := twoNodes(t)
			must(here.SetTopicPermission(t.Context(), "admin", TopicPermission{"app", "/", "x", "", ""}))
			synctest.Wait()
			p := there.enter("app")
			lag(catchUpLimit / 2)
			here.permit("app", ".*", ".*", ".*")
			here.addUser("app", TagMonitoring)
			here.ok(here.DeleteTopicPermissions(t.Context(), "admin", "app", "/", ""))
			if err := allow(p); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

func TestManyRefusalsShareOneRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, there, _ := twoNodes(t)
		p, began := there.enter("app"), time.Now()
		for range 1000 {
			if p.Allow(Read, QueueNamed("new")) == nil {
				t.Fatal("it is allowed")
			}
		}
		if waited := time.Since(began); waited > catchUpStep { // on the bubble's clock
			t.Errorf("they waited %v", waited)
		}
	})
}

func TestARevocationIsAnsweredOnceTheLiveNodesHaveIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there, lag := twoNodes(t)
		p := there.enter("app")
		here.AwaitOtherNodes(OtherNodes{
			Live: func() []string { return []string{"lagging", "silent"} },
			Version: func(_ context.Context, node string) (uint64, error) {
				if node == "silent" {
					return 0, errors.New("no answer")
				}
				return there.Version(), nil
			},
		})
		lag(spreadLimit / 2)
		here.ok(here.DeletePermission(t.Context(), "admin", "app", "/"))
		there.has(p, QueueNamed("old"), 0)
		if log := here.lines(); !strings.Contains(log, `\"silent\" has not confirmed`) || strings.Contains(log, "lagging") {
			t.Errorf("the log does not name just the silent node:\n%s", log)
		}
	})
}
