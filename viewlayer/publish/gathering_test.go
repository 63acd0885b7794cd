package publish

import (
	"errors"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

func TestAnMQTTMessageIsNotDroppedWithItsTopic(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	home, m := f.create("home", 1, nil), &message.MQTT{Topic: []byte("home/a")}
	var g Gathering
	f.must(g.AddMQTT(home, ShardOfMQTT(home, m), m, 1))
	f.must(f.topics.Delete(t.Context(), home))
	if err := g.Commit(t.Context(), f.topics.Store(), logstore.Txn{}); !errors.As(err, new(*logstore.UnknownShardError)) {
		t.Errorf("Commit returned %v", err)
	}
}
