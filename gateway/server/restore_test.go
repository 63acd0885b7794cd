package server

import (
	"errors"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/restored"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/tier"
)

func TestARestoreIsRecordedOnce(t *testing.T) {
	t.Parallel()
	c := configure(t, nil)
	if err := errors.Join(launch(t, Options{Config: c}).end(), restored.Mark(c.Data)); err != nil {
		t.Fatal(err)
	}
	b := launch(t, Options{Config: c})
	epoch, hasWarned := b.views.epochs.Current(), b.logs.FilterMessage(unpreparedAdvice).Len() > 0
	if epoch == 0 || hasWarned {
		t.Errorf("the leader epoch is %d, and a warning was logged: %v", epoch, hasWarned)
	}
	if err := b.end(); err != nil {
		t.Fatal(err)
	}
	if again := launch(t, Options{Config: c}).views.epochs.Current(); again != epoch {
		t.Errorf("a restart has raised the leader epoch from %d to %d", epoch, again)
	}
}

func TestOldRecordsAndOffsetsOutliveTheStartAfterARestore(t *testing.T) {
	t.Parallel()
	c := configure(t, settings{"retention.interval": "24h"})
	if err := errors.Join(launch(t, Options{Config: c}).end(), restored.Mark(c.Data)); err != nil {
		t.Fatal(err)
	}
	b := launch(t, Options{Config: c})
	events, err := b.views.topics.Create(t.Context(), aTopic("events"))
	if err != nil {
		t.Fatal(err)
	}
	appendRecord(t, b.store, events.Shards[0], time.Now().AddDate(0, 0, -8))
	_, err = b.retention()(t.Context())
	if first, _, _ := b.store.Bounds(events.Shards[0]); err != nil || first != 0 {
		t.Errorf("after the first round of retention, the topic begins at %d (%v)", first, err)
	}
	if wait := b.offsetsGrace(); wait < offsetsGraceAfterRestore/2 {
		t.Errorf("committed offsets can expire after %v", wait)
	}
}

func TestARestoreOnAFullDiskIsNotRecordedAtTheNextStart(t *testing.T) {
	t.Parallel()
	c := configure(t, nil)
	b := launch(t, Options{Config: c})
	if err := errors.Join(b.end(), restored.Mark(c.Data)); err != nil {
		t.Fatal(err)
	}
	s, err := logstore.Open(logstore.Options{Dir: c.Data, FS: vfs.NewFault(vfs.OS, func(op vfs.Op) error {
		if op.Kind == vfs.OpPreallocate {
			return vfs.ErrNoSpace
		}
		return nil
	})})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(b.recordRestore(t.Context(), s), s.Close()); err != nil || b.logs.FilterMessage(unpreparedAdvice).Len() == 0 {
		t.Fatalf("the start on a full disk ends with %v, or without a warning", err)
	}
	if at := launch(t, Options{Config: c}).restoredAt(); !at.IsZero() {
		t.Errorf("the next start has recorded a restore at %v", at)
	}
}

// The hold must not depend on the setting remotes, which the first start may lack.
func TestARestoredBrokerWithRemoteLinksAwaitsAdoption(t *testing.T) {
	t.Parallel()
	for uri, want := range map[string]bool{"amqp://": false, "amqp://127.0.0.1:1": true} {
		c := configure(t, nil)
		b := launch(t, Options{Config: c})
		value := `{"src-uri":"` + uri + `","src-queue":"in","dest-uri":"amqp://","dest-queue":"out"}`
		shovel := policy.Parameter{Vhost: "/", Component: links.Shovel, Name: "s", Value: []byte(value)}
		_, err := policy.Open(policy.Options{Store: b.store}).SetParameter(t.Context(), shovel)
		if err := errors.Join(err, b.end(), restored.Mark(c.Data)); err != nil {
			t.Fatal(err)
		}
		if tier.AwaitsAdoption(launch(t, Options{Config: c}).store) != want {
			t.Errorf("with a shovel from %s, the links wait: %v", uri, !want)
		}
	}
}
