package cli

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestRestoreWarnsOfWhatTheStartWillDo(t *testing.T) {
	t.Parallel()
	backup := t.TempDir()
	s, err := logstore.Open(logstore.Options{Dir: backup, SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	topics := topic.Open(topic.Options{Store: s, Now: time.Now, NewID: func() topic.ID { return topic.ID{1} }})
	events, err := topics.Create(t.Context(), topic.Spec{Namespace: "/", Name: "events", Partitions: 1, AckPolicy: topic.Retain, Durable: true})
	if err != nil {
		t.Fatal(err)
	}
	var txn logstore.Txn
	for _, days := range []int{8, 1} {
		b := record.NewBuilder()
		b.Append(time.Now().AddDate(0, 0, -days).UnixMilli(), nil, []byte("x"), nil)
		batch, err := b.Build()
		if err != nil {
			t.Fatal(err)
		}
		txn.Do = append(txn.Do, logstore.AppendBatch(events.Shards[0], batch))
	}
	_, err = s.Commit(t.Context(), txn)
	if err = errors.Join(err, s.Close()); err != nil {
		t.Fatal(err)
	}
	for setting, warning := range map[string]string{
		"retention.time=7d": `1 of 2 offsets of topic "events"`,
		"retention.time=9d": "",
	} {
		args := []string{"restore", "-set", setting, "-data", filepath.Join(t.TempDir(), "data"), backup}
		code, out, said := output(func(env Env) int { return Run(t.Context(), env, args) })
		if code != ExitOK || !strings.Contains(out, warning) || strings.Contains(out, "WARNING") != (warning != "") {
			t.Errorf("with %s the command ends with %d:\n%s%s", setting, code, out, said)
		}
	}
}
