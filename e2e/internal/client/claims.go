package client

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// ClaimsTopic is the index topic: who holds which messages of the queues.
const ClaimsTopic = "__claims"

// Claim is a record of the index topic, as an operator reads it.
type Claim struct {
	Kind      string
	Namespace string
	Queue     string
	Partition int
	Ranges    [][]int64
	Holder    string
	Node      string
	Epoch     uint64
	Time      int64
}

// Offsets returns the offsets that the record covers.
func (c *Claim) Offsets() (os []int64) {
	for _, r := range c.Ranges {
		for o := r[0]; o < r[0]+r[1]; o++ {
			os = append(os, o)
		}
	}
	return os
}

// Claims reads the index topic with a Kafka client.
func Claims(t testing.TB, b *harness.Broker) []Claim {
	t.Helper()
	var cs []Claim
	for _, r := range FetchAll(t, b, ClaimsTopic) {
		cs = append(cs, ParseClaim(t, r.Value))
	}
	return cs
}

// ParseClaim decodes the value of a record of the index topic.
func ParseClaim(t testing.TB, value []byte) (c Claim) {
	t.Helper()
	if err := json.Unmarshal(value, &c); err != nil {
		t.Errorf("the index topic has %q: %v", value, err)
	}
	return c
}

// AwaitNoClaims waits until the index topic is empty.
func AwaitNoClaims(t testing.TB, b *harness.Broker) {
	t.Helper()
	c := Kafka(t, b)
	defer c.Close()
	Await(t, "the index topic to be empty", func() error {
		first, next, err := tryBounds(t.Context(), c, ClaimsTopic)
		if err == nil && first[0] != next[0] {
			err = fmt.Errorf("it has records from offset %d on, the next is %d", first[0], next[0])
		}
		return err
	})
}
