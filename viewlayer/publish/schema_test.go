package publish

import (
	"errors"
	"testing"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// unreachable is a registry that cannot ask the other nodes.
type unreachable struct{ noted int }

func (u *unreachable) Note(topic.Violation) { u.noted++ }

func (*unreachable) Check(string, *topic.SchemaRule) topic.SchemaCheck {
	return func(topic.Contents, bool) ([]byte, error) { return nil, logstore.ErrClosed }
}

func TestAMessageThatCannotBeJudgedIsNotDiverted(t *testing.T) {
	t.Parallel()
	f, registry := newFixture(t), &unreachable{}
	strict := f.create("strict", 1, map[string]string{topic.ConfigSchemaValidation: "id", topic.ConfigSchemaInvalid: "divert:aside"})
	strict.Catalog().AttachSchemas(registry)
	var g WriteBatch
	for _, err := range []error{
		g.Add([]*topic.Topic{strict}, &message.Published{Body: []byte("good")}, 0),
		g.AddMQTT(strict, strict.Shards[0], &message.MQTT{Topic: []byte("strict"), Payload: []byte("good")}, 0),
	} {
		if !errors.Is(err, logstore.ErrClosed) {
			t.Errorf("got %v, want the store's error", err)
		}
	}
	if g.ReportViolations(); g.Len()+registry.noted > 0 {
		t.Errorf("%d messages were added, and %d counted", g.Len(), registry.noted)
	}
}

// picky is a registry that accepts no message.
type picky struct{ unreachable }

func (*picky) Check(string, *topic.SchemaRule) topic.SchemaCheck {
	return func(topic.Contents, bool) ([]byte, error) { return nil, new(topic.ViolationError) }
}

func TestDivertingWithoutAMajorityIsNoRefusal(t *testing.T) {
	t.Parallel()
	order := logtest.New()
	f := newFixtureOn(t, order)
	strict := f.create("strict", 1, map[string]string{topic.ConfigSchemaValidation: "id", topic.ConfigSchemaInvalid: "divert:aside"})
	f.topics.AttachSchemas(new(picky))
	order.Cut()
	defer order.Mend()
	var g WriteBatch
	if err := g.Add([]*topic.Topic{strict}, &message.Published{Body: []byte("bad")}, 0); !errtype.Is[*logstore.UnavailableError](err) {
		t.Errorf("got %v, want the store's error", err)
	}
}
