package message_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/mappingcases"
)

// remade returns the record that a Kafka program makes of another's key, value and these headers,
// with pairs of names and values behind them.
func remade(t testing.TB, rec record.Record, headers []record.RecordHeader, added ...string) record.Record {
	t.Helper()
	for pair := range slices.Chunk(added, 2) {
		headers = append(headers, record.RecordHeader{Key: []byte(pair[0]), Value: []byte(pair[1])})
	}
	b := record.NewBuilder()
	b.Append(1, rec.Key, rec.Value, headers)
	rec, _ = only(t, b)
	return rec
}

// asAMQP returns what an AMQP consumer gets of a record.
func asAMQP(t testing.TB, rec record.Record) (d message.Delivered, p message.Properties) {
	t.Helper()
	if err := new(message.Converter).ToAMQP(rec, 1, here, &d); err != nil {
		t.Fatal(err)
	}
	if err := p.Parse(d.Properties); err != nil {
		t.Fatal(err)
	}
	return d, p
}

// urgency spells a record's priority and TTL, after checking that queues and consumers agree on
// them.
func urgency(t *testing.T, rec record.Record) string {
	t.Helper()
	_, p := asAMQP(t, rec)
	priority := message.NoPriority
	if p.Has(message.FlagPriority) {
		priority = int(p.Priority)
	}
	ms, expires := message.ParseExpiration(p.Expiration)
	queued, ok := message.ExpirationOf(rec)
	if message.PriorityOf(rec) != priority || ok != expires || ok && (queued != ms || message.IsUnmarked(&rec)) {
		t.Errorf("%q: a queue takes the priority %d and the TTL %d (%v), but a consumer gets %d and %q",
			spelled(rec), message.PriorityOf(rec), queued, ok, priority, p.Expiration)
	}
	return fmt.Sprintf("%d %s", priority, p.Expiration)
}

func TestQueuesAndConsumersAgreeOnEveryChangedRecord(t *testing.T) {
	t.Parallel()
	rng := seed.Rand(t)
	for i := 0; i < 3000 && !t.Failed(); i++ {
		m := randomAMQP(rng)
		m.Properties.Expiration = []byte("500")
		rec, _ := publish(t, &message.Converter{TextHeaders: i%2 == 0}, published(t, m), 1)
		headers, added := headersOf(rec), []string(nil)
		switch at := rng.IntN(len(headers)); rng.IntN(5) {
		case 0:
			headers = slices.Delete(headers, at, at+1)
		case 1:
			headers[at].Value = randomBytes(rng, 3)
		case 2:
			rec.Value = nil
		case 3:
			added = []string{message.HeaderTTL, "7"}
		}
		rec = remade(t, rec, headers, added...)
		urgency(t, rec)
		_, p := asAMQP(t, rec)
		if _, plain := p.Headers.Get(message.HeaderTimestampMs); message.IsFromKafka(rec) != plain {
			t.Errorf("%q: a consumer gets a Kafka record: %v", spelled(rec), plain)
		}
	}
}

func TestAProducersOwnHeadersWinOverThoseThatItHasCopied(t *testing.T) {
	t.Parallel()
	job := stored(t, published(t, mappingcases.AMQP{RoutingKey: mappingcases.Topic, Properties: message.Properties{
		Flags: message.FlagPriority | message.FlagExpiration, Priority: 5, Expiration: []byte("2000"),
	}}))
	for want, added := range map[string][]string{
		"5 2000": nil,
		"-1 ":    {"worker", "7"},
		"9 300":  {"x-priority", "9", "x-message-ttl", "300"},
		"2 600":  {"x-priority", "9", "x-message-ttl", "300", "x-priority", "2", "x-message-ttl", "600"},
	} {
		if got := urgency(t, remade(t, job, headersOf(job), added...)); got != want {
			t.Errorf("with %q: got %q, want %q", added, got, want)
		}
	}
	retry := remade(t, job, headersOf(job), "x-delay", "-100", "x-delay", "200")
	if _, p := asAMQP(t, retry); message.DelayOf(retry) != 200 || p.Delay() != 200 {
		t.Errorf("a queue delays the retry by %d ms, and an exchange by %d", message.DelayOf(retry), p.Delay())
	}
}

func TestMQTTPropertiesSurviveAnAddedHeader(t *testing.T) {
	t.Parallel()
	b := record.NewBuilder()
	if err := new(message.Converter).AppendMQTT(b, 1, &message.MQTT{Topic: []byte("t"), ContentType: []byte("c")}); err != nil {
		t.Fatal(err)
	}
	rec, _ := only(t, b)
	var m message.MQTT
	new(message.Converter).ToMQTT(remade(t, rec, headersOf(rec), "worker", "7"), "t", new(message.Arena), &m)
	if got := fmt.Sprintf("%s %s", m.ContentType, m.User); got != "c [{worker 7}]" {
		t.Errorf("got %s", got)
	}
}

func TestOnlyTheUserIDOfAnotherIsDropped(t *testing.T) {
	t.Parallel()
	rng := seed.Rand(t)
	for i := 0; i < 1000 && !t.Failed(); i++ {
		m := randomAMQP(rng)
		m.Properties.Flags, m.Properties.UserID = m.Properties.Flags|message.FlagUserID, []byte("ann")
		rec, _ := publish(t, &message.Converter{TextHeaders: i%2 == 0}, published(t, m), 1)
		for _, user := range []string{"ann", "bob"} {
			screened := remade(t, rec, headersOf(rec)) // Pass marks the record
			_, otherUser := (&message.Screen{User: user}).Pass(&screened)
			if otherUser != (user == "bob") || message.Impersonates(rec, user) != otherUser {
				t.Fatalf("%q from %s is misjudged", spelled(rec), user)
			}
			if user == "bob" {
				m.Properties.Flags &^= message.FlagUserID
			}
			headers := headersOf(rec)
			message.DropOtherUsers(headers, user, nil)
			d, _ := asAMQP(t, remade(t, rec, headers))
			sameMessage(t, &d, published(t, m))
		}
	}
}
