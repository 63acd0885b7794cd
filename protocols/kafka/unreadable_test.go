package kafka

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestAnUnreadableTopicStopsOnlyItself(t *testing.T) {
	t.Parallel()
	inBubble(t, withLogins, func(t *testing.T, b *broker) {
		topics := []*topic.Topic{b.topic("orders", nil), b.topic("salaries", nil)}
		b.allow(access.KindTopic, "orders", access.OperationRead)
		b.allow(access.KindGroup, "*", access.OperationRead)
		if code := b.as("ann").beat(joining("new", "orders", "salaries")).ErrorCode; code != codeTopicAuthorizationFailed {
			t.Errorf("subscribing to a topic that may not be described: error %d", code)
		}
		b.allow(access.KindTopic, "salaries", access.OperationDescribe)
		if code := b.as("ann").beat(joining("new", "orders", "salaries")).ErrorCode; code != codeNone {
			t.Errorf("the new protocol: error %d", code)
		}
		metadata := (&kmsg.ConsumerMemberMetadata{Topics: []string{"orders", "salaries"}}).AppendTo(nil)
		m := &groupMember{rawConn: b.as("ann"), versions: upTo(5), group: "classic", protocol: "range", metadata: string(metadata)}
		m.join()()
		read := func() (names []string) {
			synctest.Wait()
			must(t, b.opts.Groups.Readers(topics, func(t *topic.Topic, _ int, _ int64, _ topic.Reader) { names = append(names, t.Name) }))
			return names
		}
		if got := read(); !slices.Equal(got, []string{"orders", "orders"}) {
			t.Errorf("the two groups read %v", got)
		}
		m.sync()()
		b.allow(access.KindTopic, "salaries", access.OperationRead)
		if got := read(); len(got) != 4 {
			t.Errorf("with the right on both topics they read %v", got)
		}
		b.revoke("salaries")
		if got := read(); !slices.Equal(got, []string{"orders", "orders"}) {
			t.Errorf("after the right on one topic was taken away they read %v", got)
		}
		if b.revoke("orders"); len(read()) > 0 {
			t.Errorf("without any right they read %v", read())
		}
	})
}
