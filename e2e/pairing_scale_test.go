package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// Each event is sent by AMQP and by Kafka in each phase. A node is killed after the pairing, and
// during one of the cutovers and one of the rollbacks.
func TestFortyPairedServicesSwitchAndRollBackThroughKills(t *testing.T) {
	t.Parallel()
	seed.Soak(t)
	sim.Test(t)
	const services, events, eventsPerService = 40, 150, 6
	c := harness.StartCluster(t, harness.ClusterOptions{Env: []string{"POLYLOG_GROUP_INITIAL_DELAY=0s"}})
	numbered := func(prefix string, n int) (names []string) {
		for i := range n {
			names = append(names, fmt.Sprint(prefix, i))
		}
		return names
	}
	b, names := c.Nodes[0], numbered("event", events)
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	subscribed, want, handled := map[string][]string{}, map[string][]string{}, map[string][]string{}
	queues := numbered("service", services)
	redeployEvents(t, ch)
	for i, queue := range queues {
		client.Declare(t, ch, queue, nil)
		for j := range eventsPerService {
			subscribed[queue] = append(subscribed[queue], names[(4*i+j)%events])
			must(t, ch.QueueBind(queue, subscribed[queue][j], "events", false, nil))
		}
	}
	kills, rng := 0, seed.Rand(t)
	kill := func() {
		victim := c.Nodes[kills]
		must(t, victim.Kill())
		must(t, victim.Start())
		must(t, admin.AwaitSettled(c))
		kills++
		b = c.Nodes[kills%len(c.Nodes)]
	}
	send := func(phase string) {
		ch = client.OpenChannel(t, client.DialAMQP(t, b))
		must(t, ch.Tx())
		var records []*kgo.Record
		for _, name := range names {
			must(t, ch.Publish("events", name, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(name + phase + "amqp")}))
			records = append(records, client.Record(name, 0, name+phase+"kafka"))
		}
		must(t, ch.TxCommit())
		client.Produce(t, client.Kafka(t, b), records...)
		for queue, some := range subscribed {
			for _, name := range some {
				want[queue] = append(want[queue], name+phase+"amqp", name+phase+"kafka")
			}
		}
	}
	moveAll := func(flag string) {
		for i, queue := range queues {
			line := fmt.Sprintf("move %s %s %[1]s -topics auto", queue, flag)
			if i != services/2 {
				admin.LoginSays(t, b, line, 0)
				continue
			}
			var interrupted sync.WaitGroup
			victim := b
			interrupted.Go(func() { t.Log(flag, "during a kill:", admin.CheckLogin(t, victim, line, 0)) })
			time.Sleep(time.Duration(rng.Int64N(int64(killWithin))))
			kill()
			interrupted.Wait()
			if err := admin.CheckLogin(t, b, line, 0); err != nil && !strings.Contains(err.Error(), "its AMQP consumers have it") {
				t.Fatal(err)
			}
		}
	}

	admin.LoginSays(t, b, "exchange pair events -topic-per key", 0, "150 topics")
	kill()
	moveAll("-to-group")
	send(" read ")
	for _, queue := range queues {
		member := client.Kafka(t, b, kgo.ConsumerGroup(queue), kgo.ConsumeTopics(subscribed[queue]...), kgo.DisableAutoCommit())
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		for len(handled[queue]) < len(want[queue]) && ctx.Err() == nil {
			member.PollFetches(ctx).EachRecord(func(r *kgo.Record) { handled[queue] = append(handled[queue], string(r.Value)) })
		}
		must(t, member.CommitUncommittedOffsets(ctx))
		cancel()
		member.Close()
	}
	send(" unread ")
	moveAll("-from-group")
	send(" back ")
	for _, queue := range queues {
		client.AwaitReady(t, ch, queue, len(want[queue])-len(handled[queue]))
		deliveries, err := ch.Consume(queue, "", true, false, false, false, nil)
		must(t, err)
		for len(handled[queue]) < len(want[queue]) {
			handled[queue] = append(handled[queue], string(client.Next(t, deliveries).Body))
		}
		slices.Sort(handled[queue])
		slices.Sort(want[queue])
		if !slices.Equal(handled[queue], want[queue]) {
			t.Errorf("%s has handled %q, want %q", queue, handled[queue], want[queue])
		}
	}
}
