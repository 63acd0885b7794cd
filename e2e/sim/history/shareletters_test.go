package history

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/viewlayer/sharefail"
)

// The reader "share-dlq" is a share group with a dead-letter topic and delayed retries. It must
// either accept each record or produce one dead letter for it, and never both.

func (c *client) letterTopic() string { return "dlq." + c.flow.name }

// startFailingGroup configures the group, and starts a client that reads the dead letters. If the
// broker has to create their topic, the first records are parked.
func startFailingGroup(c *client) {
	if c.named[c.letterTopic()]++; c.named[c.letterTopic()] > 1 {
		return
	}
	if c.rand.IntN(2) == 0 {
		c.mustCommand("topic", "create", c.letterTopic(), "-partitions", "2", sharefail.TopicEnable+"=true")
	} else {
		c.configure(kmsg.ConfigResourceTypeBroker, "", sharefail.AutoCreate().Name, "true")
	}
	c.configure(kmsg.ConfigResourceTypeGroupConfig, c.group(),
		"share.auto.offset.reset", "earliest", "share.delivery.count.limit", pick(c.rand, "1", "2", "5"),
		sharefail.TopicName, c.letterTopic(), sharefail.CopyRecord, "true",
		sharefail.RetryMin, fmt.Sprint(retryDelay.Milliseconds()), sharefail.RetryMax, pick(c.rand, "0", "500", "5000"))
	checker := c.newClient("read", c.flow, "letters", clientKind{visit: readShareLetters, owedNone: true})
	checker.from, checker.reader = c.letterTopic(), c.reader
	c.start(checker)
}

func readShareLetters(v *visit) error {
	return v.withKafka(func(c *kgo.Client) error {
		for records := v.poll(c.PollFetches); len(records) > 0; records = v.poll(c.PollFetches) {
			for _, r := range records {
				m := v.see(r.Value)
				v.locate(m, placeOf(r)) // a second letter would have another place
				v.locate(m, originOfLetter(r))
				v.noteShareLetter(m)
			}
			c.MarkCommitRecords(records...)
		}
		return nil
	}, append(v.groupOptions(), kgo.AutoCommitMarks(), kgo.AutoCommitInterval(time.Second))...)
}

func originOfLetter(r *kgo.Record) place {
	headers := map[string]string{}
	for _, h := range r.Headers {
		headers[h.Key] = string(h.Value)
	}
	// A header that is no number gives a place that locate refuses.
	partition, _ := strconv.Atoi(headers["__dlq.errors.partition"])
	offset, _ := strconv.ParseInt(headers["__dlq.errors.offset"], 10, 64)
	return place{headers["__dlq.errors.topic"], int32(partition), offset}
}

func (v *visit) noteShareLetter(m *message) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.note("share letters", "%s: %d is a dead letter", v.name, m.number)
	r := v.reader.receipt(m)
	r.handled, r.isShareLetter = true, true
	if !r.settled.IsZero() {
		v.wrong("twice", "%d is a dead letter, although its acceptance was confirmed", m.number)
	}
}

// checkShareRetry judges a delivery by the time at which the member began a release that the broker
// has confirmed.
func (v *visit) checkShareRetry(m *message, released time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if waited := time.Since(released); !released.IsZero() && v.judges(checkRetry, v.mayBeEarly(released)) && waited < retryDelay-stampError {
		v.wrong("early", "%s got %d again after %v, and a retry waits %v", v.name, m.number, waited, retryDelay)
	}
}

func TestAShareGroupAcceptsOrDeadLettersEachRecordOnce(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	const clients = "topic a; write a kafka; write a kafka-txn; read a share-dlq; read a share-dlq; 2s+2s rush a; "
	expectCounted(t, 1, "for 12s; "+clients+"3s+500ms power n1; 8s+1s kill n1", "share letters")
	expectCounted(t, 3, "for 12s; "+clients+"3s+2s kill n1; 8s+2s kill n2", "share letters")
}
