package stats

import (
	"context"
	"crypto/rand"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/schema"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openNode(t *testing.T, order *logtest.Order) *Stats {
	store, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: 4 << 20, Sequencer: order})
	must(t, err)
	t.Cleanup(func() { store.Close() })
	newID := func() (id topic.ID) {
		rand.Read(id[:])
		return id
	}
	b := &api.Broker{}
	b.Store, b.Topics = store, topic.Open(topic.Options{Store: store, Now: time.Now, NewID: newID})
	b.Schemas = schema.Open(schema.Options{Store: store, Now: time.Now, After: time.After, NewID: func() [16]byte { return newID() }})
	st := &Stats{Broker: b}
	st.Cluster.Others = func() map[string]bool { return map[string]bool{"other": true, "dead": false} }
	b.Topics.AttachSpread(st.Spread)
	b.Schemas.AttachSpread(st.Spread)
	return st
}

func TestAChangeOfSchemasIsAnsweredOnceALaggingNodeChecksByIt(t *testing.T) {
	t.Parallel()
	order, ctx := logtest.New(), t.Context()
	seat := order.Node()
	here, lagging := openNode(t, order), openNode(t, seat)
	t.Cleanup(seat.Mend)
	var questions atomic.Int64
	here.Cluster.Ask = func(_ context.Context, _ string, question []byte) ([]byte, error) {
		if questions.Add(1) == 3 { // only a change that keeps asking lets the node go on
			seat.Release()
		}
		return lagging.Answer(question), nil
	}
	registry := here.Schemas.In("/")
	register := func(text string) error {
		_, _, err := registry.Register(ctx, "s", schema.Schema{Type: schema.JSON, Text: text}, 0)
		return err
	}
	must(t, registry.Configure(ctx, "", schema.Settings{Level: schema.None}))
	must(t, register(`{"type":"string"}`))
	own, err := here.Topics.Create(ctx, topic.Spec{
		Namespace: "/", Name: "t", Partitions: 1, AckPolicy: topic.Retain, Durable: true, Implicit: topic.ImplicitKafka,
	})
	must(t, err)
	there, err := lagging.Topics.FindSurely(ctx, "/", "t")
	must(t, err)
	for _, step := range []struct {
		name   string
		change func() error
		fits   bool // the number 1, afterwards
	}{
		{"an adoption", func() error {
			_, err := here.Topics.Adopt(ctx, own, topic.Spec{
				Namespace: "/", Name: "t", Partitions: 1, AckPolicy: topic.Retain, Durable: true,
				Config: map[string]string{topic.ConfigSchemaValidation: "payload"},
			})
			return err
		}, false},
		{"a setting", func() error {
			return here.Topics.Alter(ctx, own.Latest(), []topic.Change{{Op: topic.Reset, Name: topic.ConfigSchemaValidation}})
		}, true},
		{"a policy", func() error {
			imposed := &topic.Imposed{Defaults: map[string]string{topic.ConfigSchemaValidation: "payload", topic.ConfigSchemaSubject: "s"}}
			return here.Topics.Impose(ctx, []topic.Imposition{{Topic: own.Latest(), Imposed: imposed}}, logstore.Txn{})
		}, false},
		{"a wider version", func() error { return register(`{}`) }, true},
		{"its deletion", func() error {
			_, err := registry.DeleteVersion(ctx, "s", 2, false)
			return err
		}, false},
	} {
		questions.Store(0)
		seat.Hold()
		must(t, step.change())
		if questions.Load() < 3 {
			t.Fatalf("%s was answered while the other node lacked it", step.name)
		}
		var misfit error
		if rule := there.SchemaRule(); rule != nil {
			_, misfit = lagging.Schemas.Check("/", rule)(topic.Contents{Value: []byte("1")}, false)
		}
		if (misfit == nil) != step.fits {
			t.Errorf("after %s the other node says: %v", step.name, misfit)
		}
	}
	if incidents := here.Topics.TakeIncidents(); incidents != nil {
		t.Errorf("all changes were confirmed: %v", incidents)
	}

	here.Cluster.Ask = func(context.Context, string, []byte) ([]byte, error) { return nil, errors.New("silent") }
	must(t, here.Topics.Alter(ctx, own.Latest(), []topic.Change{{Name: "retention.ms", Value: "1000"}}))
	must(t, register(`{"type":"null"}`))
	want := topic.Incident{Kind: topic.IncidentSchemaLate, Name: "other", Count: 1}
	if incidents := here.Topics.TakeIncidents(); len(incidents) != 1 || incidents[0] != want {
		t.Errorf("got %v, want %v", incidents, want)
	}
}
