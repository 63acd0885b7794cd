package server

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/polylog-broker/polylog/logstore/restored"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

func TestDefinitionsWithoutRoomAreImportedAfterTheStart(t *testing.T) {
	t.Parallel()
	for _, cause := range []string{"a full disk", "max-queues"} {
		disk, c, vhost := vfs.NewMem(), configure(t, settings{"data": "/data"}), policy.Holder{Name: "/"}
		b := launch(t, Options{Config: c, fs: disk})
		var err error
		if cause == "max-queues" {
			err = b.views.router.Policies().SetLimit(t.Context(), vhost, policy.MaxQueues, 0)
		}
		file := filepath.Join(t.TempDir(), "definitions.json")
		if err := errors.Join(err, b.end(), os.WriteFile(file, []byte(`{"queues":[{"vhost":"/","name":"jobs","durable":true}]}`), 0o600)); err != nil {
			t.Fatal(err)
		}
		if cause == "a full disk" {
			disk.SetCapacity(disk.Used())
		}
		b = launch(t, Options{Config: configure(t, settings{"data": "/data", "definitions": file}), fs: disk})
		if b.logs.FilterMessageSnippet("cannot accept the definitions yet").Len() == 0 {
			t.Errorf("%s causes no warning", cause)
		}
		disk.SetCapacity(-1)
		if err := b.views.router.Policies().SetLimit(t.Context(), vhost, policy.MaxQueues, 1); err != nil {
			t.Fatal(err)
		}
		seed.Await(t, "the queue is imported after "+cause, func() bool {
			_, err := b.views.topics.Find("/", "jobs")
			return err == nil
		})
	}
}

func TestRestoreLeavesItsOffsetGapDuringADiskAlarm(t *testing.T) {
	t.Parallel()
	c := configure(t, settings{"storage.free_min": "4TiB"})
	b := launch(t, Options{Config: c})
	events, err := b.views.topics.Create(t.Context(), aTopic("events"))
	if err := errors.Join(err, b.end(), restored.Mark(c.Data)); err != nil {
		t.Fatal(err)
	}
	b = launch(t, Options{Config: c})
	if next, err := b.store.Next(events.Shards[0]); next == 0 || b.logs.FilterMessage(unpreparedAdvice).Len() > 0 {
		t.Errorf("the restore is not recorded, and the next offset is %d (%v)", next, err)
	}
}
