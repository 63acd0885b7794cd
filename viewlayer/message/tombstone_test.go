package message_test

import (
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/mappingcases"
)

func TestOnlyATombstoneIsStoredAgainWithANullValue(t *testing.T) {
	t.Parallel()
	for _, k := range []struct {
		value []byte
		null  bool
	}{{nil, true}, {[]byte{}, false}} {
		rec, ts := produce(t, mappingcases.Record{Key: []byte("ann"), Value: k.value, Time: mappingcases.Time})
		store := func(step string, p message.Published, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
			rec, ts = publish(t, &message.Converter{TextHeaders: true}, &p, 1)
			if (rec.Value == nil) != k.null || string(rec.Key) != "ann" || message.IsFromKafka(rec) {
				t.Fatalf("%+v, %s: %q has the value %#v", k, step, spelled(rec), rec.Value)
			}
		}
		store("routed", new(message.Converter).ToPublished(rec, ts, true), nil)
		var letter message.Published
		err := new(message.LetterWriter).Write(rec, ts, &message.Death{Origin: here}, &letter)
		store("dead", letter, err)
		again, err := new(message.Converter).Again(rec, ts, here)
		store("kept", again, err)
		d, _ := asAMQP(t, rec)
		_, revived, _ := message.Revive(&d)
		store("redriven", revived, nil)

		forwarded := message.Published{Properties: d.Properties} // by a client
		if rec, _ := publish(t, new(message.Converter), &forwarded, 1); rec.Value == nil {
			t.Errorf("%+v: a client of AMQP has written a tombstone", k)
		}
	}
}
