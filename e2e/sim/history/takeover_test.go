package history

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// The reader "convert" is a service that begins as a Kafka group, and goes on as an AMQP worker after
// a move from that group. It is one reader, so it loses nothing, and the worker gets nothing that
// the group has committed. A topic can have only one.

// phase is how far such a service has come.
type phase int

const (
	asGroup phase = iota
	moving        // a command that has failed may take effect, so the group must not read on
	asWorker
)

func convert(v *visit) error {
	switch v.phase {
	case asGroup:
		ctx, cancel := context.WithTimeout(v.ctx, between(v.rand, time.Second, 8*time.Second))
		defer cancel()
		v.mu.Lock()
		v.ctx, v.phase = ctx, moving
		v.mu.Unlock()
		return readAsGroup(v)
	case moving:
		return v.takeOver()
	}
	return consume(v)
}

func (v *visit) takeOver() error {
	out, err := v.commandAt(v.node, "move", v.flow.name, "-from-group", v.group())
	if err != nil && !strings.Contains(out, "are not behind group") { // so an earlier command has done it
		return err
	}
	return v.withKafka(func(c *kgo.Client) error {
		committed, err := kadm.NewClient(c).FetchOffsets(v.ctx, v.group())
		if err = errors.Join(err, committed.Error()); err != nil {
			return err
		}
		v.mu.Lock()
		defer v.mu.Unlock()
		for at, m := range v.stored {
			if o, has := committed.Lookup(at.topic, at.partition); has && at.offset < o.At {
				v.reader.receipt(m).settled = time.Now()
			}
		}
		v.phase = asWorker
		v.note("takeovers", "%s: goes on as a worker", v.name)
		return nil
	})
}
