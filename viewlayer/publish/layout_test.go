package publish

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// The commit finds the batches in another order than they were produced in, and at another time.
func TestATotalBoundsBothLayouts(t *testing.T) {
	t.Parallel()
	f, r := newFixture(t), seed.Rand(t)
	queues := []*topic.Topic{f.create("keyed", 1, map[string]string{"record.key": "none"})}
	for i := range 6 {
		queues = append(queues, f.create(fmt.Sprint(i), 1+i/4*2, nil))
	}
	limited := *f.create("limited", 1, nil)
	limited.Overflow = topic.RejectPublish
	queues = append(queues, &limited)
	type routed struct {
		to []*topic.Topic
		m  message.Published
	}
	for range 500 {
		routes := make([][]*topic.Topic, 1+r.IntN(3))
		for i := range routes {
			for _, q := range r.Perm(len(queues))[:1+r.IntN(4)] {
				routes[i] = append(routes[i], queues[q])
			}
		}
		keys := [][]byte{[]byte("a"), nil, []byte("b")}[:1+r.IntN(3)]
		var stored []byte
		batches := make([][]routed, 1+r.IntN(6))
		for i := range batches {
			total, err := decodeTotal(stored)
			f.must(err)
			g := WriteBatch{Log: f.topics.Store(), sizeMeter: &sizeMeter{routedTotal: total, newest: map[logstore.Shard]uint64{}}}
			for range 1 + r.IntN(40) {
				m := message.Published{RoutingKey: keys[r.IntN(len(keys))], Properties: []byte{0, 0}, Body: make([]byte, r.IntN(200))}
				batches[i] = append(batches[i], routed{routes[r.IntN(len(routes))], m})
				f.must(g.Add(batches[i][len(batches[i])-1].to, &m, 0))
			}
			g.sizeMeter.finish(g.turn != 0, false)
			stored = total.encode()
		}
		total, err := decodeTotal(stored)
		f.must(err)
		r.Shuffle(len(batches), reflect.Swapper(batches))
		for l, most := range map[layout][2]int{copied: {total.copiedBytes, total.partitions}, shared: {total.sharedBytes, total.appendsShared()}} {
			g := WriteBatch{Log: f.topics.Store(), layout: l}
			for i, one := range slices.Concat(batches...) {
				f.must(g.Add(one.to, &one.m, int64(i)<<40))
			}
			if g.bytes > most[0] || g.batches.appends > most[1] {
				t.Fatalf("layout %d has %d bytes in %d appends, and %v were promised", l, g.bytes, g.batches.appends, most)
			}
		}
	}
}

func TestADamagedTotalIsAnError(t *testing.T) {
	t.Parallel()
	valid := (&routedTotal{topics: map[logstore.Shard]backlog{1: {2, 3}}}).encode()
	for _, raw := range [][]byte{{}, valid[:3], valid[:len(valid)-1], append([]byte{totalVersion + 1}, valid[1:]...)} {
		if _, err := decodeTotal(raw); err == nil {
			t.Errorf("%v was decoded", raw)
		}
	}
}
