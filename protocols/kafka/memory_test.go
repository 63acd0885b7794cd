package kafka

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const testMemory = 1 << 30

// exhaust leaves no room for a kind of memory until release is called.
func (b *broker) exhaust(k budget.Kind) (release func()) {
	a := b.server.memory.Account(k, nil)
	a.Set(testMemory)
	return func() { a.Set(0) }
}

// memory returns the budget's figures once the bubble is at rest.
func (b *broker) memory() budget.Stats {
	synctest.Wait()
	return b.server.memory.Stats()
}

// backlog makes a topic with 4 MB in 20 batches, and returns their values and a fetch for them all.
func (b *broker) backlog() (t *topic.Topic, values []string, req *kmsg.FetchRequest) {
	t, c := b.topic("backlog", nil), b.dial()
	for i := range 20 {
		values = append(values, strings.Repeat(fmt.Sprintf("value %4d", i), 20_000))
		c.mustProduce(t, values[i])
	}
	req = fetchRequest(12, t, 0)
	req.MaxBytes, req.Topics[0].Partitions[0].PartitionMaxBytes = 50<<20, 50<<20
	return t, values, req
}

func fetchedValues(t *testing.T, resp kmsg.Response) []string {
	return valuesOf(recordsOf(t, resp.(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches))
}

func TestLargeFetchAnswerIsNotHeldInMemory(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, b *broker) {
		_, values, req := b.backlog()
		c := b.dial()
		for epoch := range int32(2) { // a full fetch, then one of its session
			req.SessionEpoch = epoch
			corr := c.send(req)
			if held := b.memory().Used[budget.Outgoing]; held == 0 || held > 1<<20 {
				t.Errorf("the unread answer holds %d bytes", held)
			}
			resp := c.receive(req, corr)
			if !slices.Equal(fetchedValues(t, resp), values) {
				t.Error("the answer differs from what was produced")
			}
			req.SessionID = resp.(*kmsg.FetchResponse).SessionID
		}
	})
}

func TestDamageInAStreamedAnswerIsNeverSent(t *testing.T) {
	b := startBroker(t, nil)
	top, values, req := b.backlog()
	names, _ := filepath.Glob(filepath.Join(b.dir, "*.seg"))
	file, err := os.ReadFile(names[0])
	if err == nil {
		file[bytes.Index(file, []byte(values[10]))]++
		err = os.WriteFile(names[0], file, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	c := b.dial()
	c.send(req)
	if _, _, err := c.receiveFrame(); err == nil {
		t.Fatal("the answer came whole")
	}
	c = b.dial()
	if got := fetchedValues(t, c.ask(req)); len(got) == 0 || got[0] != values[0] || c.fetch(top, 10).ErrorCode == codeNone {
		t.Errorf("the retry got %d records, or no error at the damage", len(got))
	}
}

func TestLargeRequestsWaitForMemoryAndSmallOnesPass(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, b *broker) {
		top, values, fetch := b.backlog()
		in, out := b.exhaust(budget.Incoming), b.exhaust(budget.Outgoing)
		producer, consumer, other := b.dial(), b.dial(), b.dial()
		base := make(chan int64)
		go func() { base <- producer.mustProduce(top, values[0]) }()
		corr := consumer.send(fetch)
		if n := b.memory().Waiting; n != 2 {
			t.Errorf("%d requests wait", n)
		}
		if got := other.fetch(top, other.mustProduce(top, "small")); len(got.RecordBatches) == 0 {
			t.Error("the small record was not fetched")
		}
		if out(); len(fetchedValues(t, consumer.receive(fetch, corr))) == 0 {
			t.Error("the consumer got nothing while the producer waited")
		}
		if in(); <-base != 21 {
			t.Error("the large record was not stored after the small one")
		}
	})
}

func TestStalledClientsAreEvictedForThoseThatWait(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, b *broker) {
		top, values, fetch := b.backlog()
		produce := produceRequest(9, top, 0, 1, batchOf(t, nil, values[0]))
		frame := kmsg.NewRequestFormatter().AppendRequest(nil, produce, 1)
		if b.dial().sendBytes(frame[:100]); b.memory().Used[budget.Incoming] > 0 {
			t.Error("announcing a request has reserved memory")
		}
		b.dial().sendBytes(frame[:100_000])
		b.dial().send(fetch)
		synctest.Wait()
		defer b.exhaust(budget.Incoming)()
		defer b.exhaust(budget.Outgoing)()
		b.dial().sendBytes(frame[:4+readBuffer])
		waiting := b.dial()
		defer waiting.conn.Close()
		waiting.send(fetch)
		synctest.Wait()
		b.server.memory.Sweep(time.Second, time.Second)
		b.server.memory.Sweep(time.Second, time.Second)
		if f := b.memory(); f.Evictions != 2 || f.Used != [budget.Kinds]int64{testMemory, testMemory} {
			t.Errorf("after the timeout: %+v", f)
		}
	})
}
