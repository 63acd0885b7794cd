package message_test

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/mappingcases"
)

// kafkaRecord makes a record of headers that are written as name=value.
func kafkaRecord(headers ...string) mappingcases.Record {
	r := mappingcases.Record{Value: []byte("data"), Time: -1}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, "=")
		r.Headers = append(r.Headers, mappingcases.Header{Key: name, Value: []byte(value)})
	}
	return r
}

// entriesOf returns what an AMQP consumer gets of a record's headers. An entry that is no text has
// an empty value.
func entriesOf(t *testing.T, r mappingcases.Record) string {
	t.Helper()
	var d message.Delivered
	var props message.Properties
	rec, ts := produce(t, r)
	if err := new(message.Converter).ToAMQP(rec, ts, message.Origin{Topic: "q"}, &d); err != nil {
		t.Fatal(err)
	}
	if err := props.Parse(d.Properties); err != nil {
		t.Fatal(err)
	}
	var entries []string
	for it := props.Headers.Fields(); it.Next(); {
		if f := it.Field(); string(f.Name) != message.HeaderPartition {
			text, _ := f.Value.Text()
			entries = append(entries, fmt.Sprintf("%s=%s", f.Name, text))
		}
	}
	return strings.Join(entries, " ")
}

func TestKafkaHeadersReachAMQPAsLibrariesReadThem(t *testing.T) {
	t.Parallel()
	for headers, want := range map[string]string{
		"ce_specversion=1.0 a=b ce_id=7": "ce_specversion=1.0 a=b ce_id=7 " +
			"ce-specversion=1.0 ce-id=7 cloudEvents_specversion=1.0 cloudEvents_id=7",
		"ce_specversion=1.0 ce-specversion=0.3": "ce_specversion=1.0 ce-specversion=0.3 cloudEvents_specversion=1.0",
		"ce_id=7":                               "ce_id=7",
		"traceparent=1 a=b traceparent=2":       "traceparent=2 a=b",
		"tracestate=1 tracestate=2 a=1 a=2":     "tracestate=2 a=",
	} {
		if got := entriesOf(t, kafkaRecord(strings.Fields(headers)...)); got != want {
			t.Errorf("%s becomes %s, want %s", headers, got, want)
		}
	}
}

func TestCloudEventFromAMQPGetsKafkasNamesAndComesHomeUnchanged(t *testing.T) {
	t.Parallel()
	for _, k := range []struct {
		names, want string
	}{
		{names: "ce-id a ce-specversion", want: "ce-id ce_id a ce-specversion ce_specversion"},
		{names: "cloudEvents_specversion ce-id", want: "cloudEvents_specversion ce_specversion ce-id"},
		{names: "cloudEvents:specversion", want: "cloudEvents:specversion ce_specversion"},
		{names: "ce-specversion ce_specversion", want: "ce-specversion ce_specversion"},
		{names: "ce-id", want: "ce-id"},
	} {
		var fields []mappingcases.Field
		for name := range strings.FieldsSeq(k.names) {
			fields = append(fields, mappingcases.Field{Name: name, Value: int32(1)})
		}
		p := published(t, mappingcases.AMQP{RoutingKey: here.Topic, Body: "data", Properties: message.Properties{
			Flags:   message.FlagContentType | message.FlagHeaders | message.FlagPriority,
			Headers: mappingcases.Table(fields...), ContentType: []byte("1"), Priority: 3,
		}})
		c := message.Converter{TextHeaders: true}
		rec, ts := publish(t, &c, p, 1)
		var names []string
		for _, h := range headersOf(rec)[1:] {
			if names = append(names, string(h.Key)); string(h.Value) != "1" {
				t.Errorf("%s: %s is %q", k.names, h.Key, h.Value)
			}
		}
		if got := strings.Join(names, " "); got != k.want+" content-type" || message.PriorityOf(rec) != 3 {
			t.Errorf("%s is stored as %s, with the priority %d", k.names, got, message.PriorityOf(rec))
		}
		var d message.Delivered
		if err := c.ToAMQP(rec, ts, here, &d); err != nil {
			t.Fatal(err)
		}
		sameMessage(t, &d, p)
	}
}

func TestRoutingKeyOfALongBinaryKeyIsText(t *testing.T) {
	t.Parallel()
	got := message.AppendRoutingKey(nil, []byte("k"+strings.Repeat("\xff", 254)))
	if len(got) != 253 || !utf8.Valid(got) {
		t.Errorf("the routing key is %q", got)
	}
}

func TestTimestampAndUserIDAreShownAndComeHomeUnchanged(t *testing.T) {
	t.Parallel()
	const both = message.FlagTimestamp | message.FlagUserID
	for _, k := range []struct {
		flags uint16
		off   bool
		want  string
	}{
		{flags: both | message.FlagAppID, want: "app-id=shop timestamp=1700000000 user-id=ann"},
		{flags: message.FlagUserID, want: "user-id=ann"},
		{flags: both | message.FlagHeaders, want: "timestamp=own user-id=ann"},
		{flags: both, off: true},
	} {
		p := published(t, mappingcases.AMQP{RoutingKey: here.Topic, Body: "data", Properties: message.Properties{
			Flags: k.flags, Timestamp: 1700000000, UserID: []byte("ann"), AppID: []byte("shop"),
			Headers: mappingcases.Table(mappingcases.Field{Name: "timestamp", Value: "own"}),
		}})
		c := message.Converter{TextHeaders: true, ShowsProperties: !k.off}
		rec, ts := publish(t, &c, p, 1)
		var shown []string
		for _, h := range headersOf(rec)[1:] {
			shown = append(shown, string(h.Key)+"="+string(h.Value))
		}
		if got := strings.Join(shown, " "); got != k.want {
			t.Errorf("the headers are %q, want %q", got, k.want)
		}
		var d message.Delivered
		if err := c.ToAMQP(rec, ts, here, &d); err != nil {
			t.Fatal(err)
		}
		sameMessage(t, &d, p)
	}
}
