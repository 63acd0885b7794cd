package imports_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// Each topic gets a message a second from either broker, and the difference between the two
// latencies is the cost of forwarding. Then the importer restarts with a backlog for every topic.
func TestImportSpeedOfPairedTopics(t *testing.T) {
	seed.Soak(t)
	_, there := startRabbitMQ(t)
	b := harness.Start(t, harness.Options{Alone: true, Env: harness.AnonymousLocal()})
	here, topics := side{t, b.AMQP, b.HTTP}, make([]string, scaled(150))
	var channels [2]*amqp.Channel
	for i, s := range []side{here, there} {
		channels[i], _ = s.channel()
		must(t, channels[i].ExchangeDeclare("events", "topic", true, false, false, false, nil))
	}
	mustRun := func(args ...string) {
		if output, status := here.run(args...); status != 0 {
			t.Fatal(output)
		}
	}
	for i := range topics {
		topics[i] = fmt.Sprint("event.", i)
		client.CreateTopic(t, b, topics[i], 1)
	}
	mustRun("exchange", "pair", "events", "-topic-per", "key", "-match", "event.*")
	joiner := startJoiner(here, there).says(joined)
	mustRun("import", "status", "-may-move", "-wait", "1m")

	consumer := client.Kafka(t, b, kgo.ConsumeTopics(topics...))
	consume := func(n int, handle func(*kgo.Record)) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*longPatience)
		defer cancel()
		for n > 0 {
			fetches := consumer.PollFetches(ctx)
			must(t, fetches.Err())
			fetches.EachRecord(handle)
			n -= fetches.NumRecords()
		}
	}
	const seconds = 20
	began, n, published := time.Now(), 2*len(topics)*seconds, make(chan error, 1)
	go func() {
		tick := time.NewTicker(time.Second / time.Duration(2*len(topics)))
		defer tick.Stop()
		var err error
		for i := 0; i < n && err == nil; i++ {
			<-tick.C
			m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: fmt.Appendf(nil, "%d%d", i%2, time.Since(began))}
			err = channels[i%2].Publish("events", topics[i/2%len(topics)], false, false, m)
		}
		published <- err
	}()
	var delays [2][]time.Duration
	consume(n, func(r *kgo.Record) {
		sent, _ := strconv.ParseInt(string(r.Value[1:]), 10, 64) // the test has written it
		from := r.Value[0] - '0'
		delays[from] = append(delays[from], time.Since(began)-time.Duration(sent))
	})
	must(t, <-published)
	for i, all := range delays {
		slices.Sort(all)
		t.Logf("from %s: median %v, 99th percentile %v", sideName(i == 0), all[len(all)/2], all[len(all)*99/100])
	}
	t.Logf("forwarding adds %v at the median", delays[1][n/4]-delays[0][n/4])
	joiner.wantLittleMemory()

	joiner.stop()
	const backlog, size = 200, 10_000 // more than joinerMemoryMax in total
	for i := range backlog * len(topics) {
		must(t, channels[1].Publish("events", topics[i%len(topics)], false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: make([]byte, size)}))
	}
	joiner = startJoiner(here, there)
	consume(backlog*len(topics), func(*kgo.Record) {})
	joiner.wantLittleMemory()
}
