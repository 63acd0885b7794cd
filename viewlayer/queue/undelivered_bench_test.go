package queue

import (
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// BenchmarkDeadLetter lets messages of 1 KiB expire into a queue, and into one that does not exist,
// so that they are kept as undelivered. The log is on a real disk.
func BenchmarkDeadLetter(b *testing.B) {
	for _, target := range []string{"queue", "nothing"} {
		b.Run(target, func(b *testing.B) { deadLetterInto(b, target) })
	}
}

func deadLetterInto(b *testing.B, target string) {
	must := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	store, err := logstore.Open(logstore.Options{Dir: b.TempDir()})
	must(err)
	defer store.Close() // the benchmark is over
	ctx, id := b.Context(), byte(0)
	topics := topic.Open(topic.Options{Store: store, Now: time.Now, NewID: func() topic.ID { id++; return topic.ID{id} }})
	o := Options{Store: store, Topics: topics, Router: routerOf(b, topics), Node: "n", Now: time.Now, After: time.After, Go: func(f func()) { go f() }}
	keepingAnHour(&o)
	v, err := Open(ctx, o)
	must(err)
	for name, args := range map[string][]any{"queue": nil, "q": lettersTo(target, argMessageTTL, 1)} {
		_, err := v.Declare(ctx, Declaration{Namespace: "/", Name: name, Durable: true, Arguments: table(args...)})
		must(err)
	}
	q, err := v.Find("/", "q", "")
	must(err)
	var g publish.WriteBatch
	m := message.Published{RoutingKey: []byte("q"), Properties: []byte{0x10, 0, 2}, Body: make([]byte, 1024)}
	for i := 0; i < b.N; g.Reset() {
		for ; i < b.N && g.Len() < 500; i++ {
			must(g.Add([]*topic.Topic{q.t}, &m, 1))
		}
		must(g.Commit(ctx, store, logstore.Txn{}))
	}
	b.ReportAllocs()
	b.ResetTimer()
	for expirer := v.NewExpirer(); v.hasRecords(q.t); {
		_, err := expirer.Round(ctx)
		must(err)
	}
	must(commitDurable(store))
}
