package kafka

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/logstore/record"
)

func TestOnlyAnOldGapMayHideADeletion(t *testing.T) {
	t.Parallel()
	old, recent := time.Now().Add(-48*time.Hour), time.Now().Add(-time.Hour)
	for name, c := range map[string]struct {
		next                       int64
		created, complete, written time.Time
		isLost                     bool
	}{
		"after a long stop":          {1, old, old, old, true},
		"after a future timestamp":   {1, old, old, recent.Add(24 * time.Hour), true},
		"in the first copy":          {0, old, time.Time{}, old, false},
		"in a resumed first copy":    {1, recent, time.Time{}, old, false},
		"after a short stop":         {1, old, recent, old, false},
		"behind a recent record":     {1, old, old, recent, false},
		"among what is here already": {5, old, old, old, false},
	} {
		var answer kmsg.FetchResponseTopicPartition
		for _, base := range []int64{0, 5} {
			b := record.NewBuilder()
			b.SetBaseOffset(base)
			b.Append(c.written.UnixMilli(), []byte("key"), []byte("value"), nil)
			var err error
			if answer.RecordBatches, err = b.AppendTo(answer.RecordBatches); err != nil {
				t.Fatal(err)
			}
		}
		k := &Kafka{Job: &importer.Job{Warn: func(string) {}}}
		users := &kafkaTopic{isCompacted: true, tombstoneMillis: 24 * 3600_000, state: importapi.State{Created: c.created.UnixMilli()}}
		k.histories.noteComplete(users.state, c.complete)
		if k.checkDeletions(&kafkaPartition{topic: users, next: c.next}, &answer); k.keepsDeletedKeys(users) != c.isLost {
			t.Errorf("a gap %s counts as a loss: %t", name, !c.isLost)
		}
	}
}

func TestTextsThatOtherReleasesCompareAreUnchanged(t *testing.T) {
	t.Parallel()
	k, users := new(Kafka), new(kafkaTopic)
	k.histories.lose(users.state, importapi.Loss{
		What:      "keys that were deleted at the source may live on here, because the importer has lagged for longer than delete.retention.ms",
		KeepsKeys: true,
	})
	if !k.keepsDeletedKeys(users) {
		t.Error("a loss that 0.9.0 has reported no longer blocks the topic")
	}
	for got, released := range map[string]string{
		importapi.HasMembers: "it has members here",
		importapi.IsFurther:  "it is further here than at the source, and was NOT set back; if it should be, use `polylog group reset`",
	} {
		if got != released {
			t.Errorf("0.9.0 expects the refusal %q, not %q", released, got)
		}
	}
}
