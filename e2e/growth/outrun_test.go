package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	mqtt "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/syncgate"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// A flood sends a body to topic i while more reports true, and waits for no answer meanwhile. It
// returns how many messages it has sent, when the broker has had them all.
type flood func(t *trial, i int, body []byte, more func() bool) (sent int64)

// Clients send to one node as fast as it reads, while the cluster's disks are very slow. They must
// be held back, and all that they have sent must be stored in the end.
func TestMemoryHoldsWhenClientsOutrunASlowCluster(t *testing.T) {
	seed.Soak(t)
	gate, err := syncgate.Open()
	seed.Needs(t, "a seccomp listener", err)
	const limit, clients = 512 << 20, 48
	floods := map[string]flood{"kafka": floodByKafka, "amqp": floodByAMQP, "amqp10": floodByAMQP10, "mqtt": floodByMQTT}
	for protocol, flood := range floods {
		t.Run(protocol, func(t *testing.T) {
			c := harness.StartCluster(t, harness.ClusterOptions{
				Args: []string{"--set", fmt.Sprint("limits.memory=", limit)}, Env: []string{"GOMEMLIMIT="},
			})
			defer gate.Slow(0)
			run := &trial{n: clients, broker: c.Nodes[0], large: make([]byte, 900_000)}
			if err := run.run(func(t *trial) { t.outrun(gate, flood) }); err != nil {
				t.Error(err)
			}
			for _, b := range c.Nodes {
				u, err := b.Usage()
				t.Logf("the peak of %s is %d MiB", b.Name, u.Peak>>20)
				if err != nil || u.Peak > limit+limit/4 {
					t.Errorf("%s has not kept to its limit (%v)", b.Name, err)
				}
			}
		})
	}
}

// outrun runs N floods for the time of some slow syncs, and then lets the disks catch up.
func (t *trial) outrun(gate *syncgate.Gate, flood flood) {
	const slowSync, slowSyncs = 200 * time.Millisecond, 100
	// A message of up to 64 KiB is read without a reservation.
	sizes := []int{1000, 60_000, len(t.large)}
	t.createTopics(t.n, 1)
	gate.Slow(slowSync)
	end := gate.Syncs(t.broker.Pid()) + slowSyncs
	var isOver atomic.Bool
	go func() {
		t.must(harness.Await(trialTimeout, "the slow syncs", func() error {
			if left := end - gate.Syncs(t.broker.Pid()); left > 0 && t.ctx.Err() == nil {
				return fmt.Errorf("%d are left", left)
			}
			return nil
		}))
		isOver.Store(true)
		gate.Slow(0)
	}()
	sent := make([]int64, t.n)
	t.together(func(i int) {
		sent[i] = flood(t, i, t.large[:sizes[i%len(sizes)]], func() bool { return !isOver.Load() })
	})
	ends, err := t.admin().ListEndOffsets(t.ctx, listOf(t.n, name)...)
	t.must(err, ends.Error())
	for i, want := range sent {
		t.expect("records in "+name(i), ends[name(i)][0].Offset, want)
	}
}

// floodByKafka pipelines requests without a bound, as librdkafka does by default.
func floodByKafka(t *trial, i int, body []byte, more func() bool) (sent int64) {
	b := record.NewBuilder()
	b.Append(time.Now().UnixMilli(), nil, body, nil)
	batch, err := b.Build()
	t.must(err)
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks, req.TimeoutMillis = 7, -1, int32(trialTimeout.Milliseconds())
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: name(i), Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch.Bytes()}}}}
	const lastID = 2
	c, format := t.dial(t.broker.Kafka), kmsg.NewRequestFormatter()
	var reading sync.WaitGroup
	reading.Go(func() {
		for head := (struct{ Size, ID int32 }{}); head.ID != lastID; {
			t.must(binary.Read(c, binary.BigEndian, &head))
			_, err := io.CopyN(io.Discard, c, int64(head.Size)-4)
			t.must(err)
		}
	})
	for frame := format.AppendRequest(nil, req, 1); more(); sent++ {
		_, err = c.Write(frame)
		t.must(err)
	}
	_, err = c.Write(format.AppendRequest(nil, req, lastID))
	t.must(err)
	reading.Wait()
	return sent + 1
}

func floodByAMQP(t *trial, i int, body []byte, more func() bool) (sent int64) {
	ch := t.queue(i)
	for ; more(); sent++ {
		t.must(ch.Publish("", name(i), false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body}))
	}
	ch.publish(i, 1, small)
	return sent + 1
}

func floodByAMQP10(t *trial, i int, body []byte, more func() bool) (sent int64) {
	t.queue(i)
	c, err := amqp10.NewConn(t.ctx, t.dial(t.broker.AMQP), &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("guest", "guest")})
	t.must(err)
	session, err := c.NewSession(t.ctx, nil)
	t.must(err)
	sender, err := session.NewSender(t.ctx, "/queues/"+name(i), nil)
	t.must(err)
	for ; more(); sent++ {
		t.must(sender.Send(t.ctx, amqp10.NewMessage(body), &amqp10.SendOptions{Settled: true}))
	}
	t.must(sender.Send(t.ctx, amqp10.NewMessage(body), nil))
	return sent + 1
}

// floodByMQTT speaks MQTT 3.1.1, in which a broker cannot bound the messages in flight.
func floodByMQTT(t *trial, i int, body []byte, more func() bool) (sent int64) {
	c := mqtt.NewClient(mqtt.NewClientOptions().AddBroker("tcp://" + t.broker.MQTT).SetClientID(name(i)).
		SetKeepAlive(0).SetWriteTimeout(trialTimeout).SetAutoReconnect(false))
	await := func(token mqtt.Token) {
		select {
		case <-token.Done():
		case <-t.ctx.Done():
		}
		t.must(token.Error(), t.ctx.Err())
	}
	await(c.Connect())
	context.AfterFunc(t.ctx, func() { c.Disconnect(0) })
	for ; more(); sent++ {
		t.must(c.Publish(name(i), 1, false, body).Error())
	}
	await(c.Publish(name(i), 1, false, body))
	return sent + 1
}
