package message

import (
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore/record"
)

func readAsMQTT(t *testing.T, topic string, key []byte, headers ...record.RecordHeader) (m MQTT, ok bool) {
	b := record.NewBuilder()
	b.Append(0, key, []byte("x"), headers)
	batch, err := b.Build()
	if err != nil {
		t.Fatal(err)
	}
	it := batch.Iter(new(record.Scratch))
	it.Next()
	ok = new(Converter).ToMQTT(it.Record(), topic, new(Arena), &m)
	return m, ok
}

func TestMQTTTopicOfARecord(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ topic, key, want string }{
		{"t", "", "t"}, {"t", "t", "t"}, {"t", "t/a", "t/a"}, {"t", "ta", "t/ta"}, {"t", "a/b", "t/a/b"},
		{"t", "a+b", "t"}, {"t", "t/#", "t"}, {"t", "\xff", "t"}, {"t", "\x01", "t"}, {"t", "\uffff", "t"},
		{"t", strings.Repeat("k", 65534), "t"}, {OtherTopic, "/a", "/a"}, {OtherTopic, "a", OtherTopic + "/a"},
	} {
		if m, _ := readAsMQTT(t, c.topic, []byte(c.key)); string(m.Topic) != c.want {
			t.Errorf("the key %.20q in %s has the MQTT topic %.20q, want %q", c.key, c.topic, m.Topic, c.want)
		}
	}
}

func TestRequeuedRecordIsNoNewMQTTMessage(t *testing.T) {
	t.Parallel()
	if _, ok := readAsMQTT(t, "t", nil, record.RecordHeader{Key: movedName, Value: []byte{1, 0, 1, 0}}); ok {
		t.Error("subscribers get the record again")
	}
}

// A Kafka client can write any record, with the reserved headers too.
func FuzzEveryRecordIsALegalMQTTMessage(f *testing.F) {
	f.Add("t/#", MQTTHeader, "\x13\x00", "a", "\x00")
	f.Add("t", MQTTHeader, "\x11\x07", "reply-to", "a/+")
	f.Add("t", MQTTHeader, "\x11\x09\x05", "content-type", "\xff")
	f.Add("t.#", ReservedHeader, "\x11\x09amq.topic\x80\x00", "content-type", "\x00")
	f.Fuzz(func(t *testing.T, key, name1, value1, name2, value2 string) {
		m, ok := readAsMQTT(t, "t", []byte(key),
			record.RecordHeader{Key: []byte(name1), Value: []byte(value1)},
			record.RecordHeader{Key: []byte(name2), Value: []byte(value2)})
		legal := m.QoS <= 2 && IsMQTTTopic(m.Topic) && string(HomeOf(m.Topic)) == "t" &&
			isMQTTString(m.ContentType) && (m.ResponseTopic == nil || IsMQTTTopic(m.ResponseTopic))
		for _, h := range m.User {
			legal = legal && isMQTTString(h.Key) && isMQTTString(h.Value)
		}
		if ok && !legal {
			t.Errorf("%+v", m)
		}
	})
}
