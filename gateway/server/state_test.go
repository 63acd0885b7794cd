package server

import (
	"errors"
	"testing"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestFullStateRefusesOnlyWhatIsNew(t *testing.T) {
	t.Parallel()
	g, err := New(t.Context(), Options{Config: configure(t, nil), Log: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()
	ctx, v := t.Context(), g.views
	requests := []func(name string) error{
		func(name string) error {
			_, err := v.queues.Declare(ctx, queue.Declaration{Namespace: "/", Name: name, Durable: true})
			return err
		},
		func(name string) error {
			return v.router.Declare(ctx, exchange.Declaration{Namespace: "/", Name: name, Type: exchange.Direct})
		},
		func(name string) error {
			return v.router.Bind(ctx, exchange.Binding{Namespace: "/", Source: "old", Destination: "old", Key: name})
		},
		func(name string) error {
			old, _ := v.topics.Find("/", "old")
			_, err := v.groups.Commit(ctx, &group.CommitRequest{Namespace: "/", Group: name, Generation: -1, Retention: -1,
				Bookmarks: []group.Bookmark{{TopicPartition: group.TopicPartition{Topic: old.ID}}}})
			return err
		},
	}
	expect := func(name string, want error) {
		t.Helper()
		for i, request := range requests {
			if err := request(name); !errors.Is(err, want) {
				t.Errorf("request %d for %s: %v, want %v", i, name, err, want)
			}
		}
	}
	expect("old", nil)
	g.store.Memory().Measure(stateLeast, stateLeast)
	expect("old", nil)
	expect("new", budget.ErrFull)
	if _, err := v.topics.Create(ctx, aTopic("old")); !errors.As(err, new(*topic.ExistsError)) {
		t.Errorf("creating a topic that exists: %v", err)
	}
	v.groups.Join(&group.JoinRequest{Namespace: "/", Group: "new"}, func(_ group.JoinResult, refusal error) { err = refusal })
	if !errors.Is(err, budget.ErrFull) {
		t.Errorf("joining a new group: %v", err)
	}
	g.store.Memory().Measure(1, stateLeast)
	expect("new", nil)
}
