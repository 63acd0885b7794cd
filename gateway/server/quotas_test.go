package server

import (
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

func TestSharedLimitsNameTheirLargestUser(t *testing.T) {
	b := launchConnected(t, nil)
	b.manage("PUT", "vhosts/idle", `{}`)
	payload := strings.Repeat("x", 600<<10)
	b.publishMQTT("events", payload, payload)
	seed.Await(t, "the vhost / is named", func() bool {
		b.measureVhosts()(t.Context())
		b.store.Memory().Measure(2<<30, 1<<30) // the broker's own measurement may replace this one
		return strings.Contains(b.problem("memory").Problem, `largest user is the vhost "/"`) &&
			strings.Contains(b.largestDiskUser(), `"/", with 1 MiB`) && strings.Contains(b.largestConnectionUser(), `"/", with 2 connections`)
	})
}

func TestAPublisherAtItsQuotaReleasesMemoryThatOthersWaitFor(t *testing.T) {
	b := launchConnected(t, nil)
	b.manage("PUT", "queues/%2F/q", `{"durable":true}`)
	b.manage("PUT", "vhost-limits/%2F/max-storage-bytes", `{"value":0}`)
	blocked, closed := b.conn.NotifyBlocked(make(chan amqp091.Blocking, 2)), b.conn.NotifyClose(make(chan *amqp091.Error, 1))
	ch, err := b.conn.Channel()
	b.must(err)
	b.must(ch.Publish("", "q", false, false, amqp091.Publishing{Body: make([]byte, 1<<20)}))
	seed.Await(t, "the publisher is blocked", func() bool { return len(blocked) > 0 })

	memory := b.store.Memory()
	others := memory.Account(budget.Incoming, nil)
	others.Set(int(memory.Stats().Limit))
	defer others.Set(0)
	go memory.Account(budget.Incoming, nil).Await(1<<20, t.Context().Done())
	seed.Await(t, "the publisher is disconnected", func() bool { return len(closed) > 0 })
	if e := <-closed; e.Code != amqp091.ResourceError || !strings.Contains(e.Reason, "max-storage-bytes") {
		t.Errorf("the publisher got %v", e)
	}
}

func TestRetainedMessagesCountAndCanBeClearedAtTheQuota(t *testing.T) {
	b := launchConnected(t, nil)
	b.manage("PUT", "vhost-limits/%2F/max-storage-bytes", `{"value":15000}`)
	device := b.connectMQTT(&paho.Connect{CleanStart: true}, "")
	for _, size := range []int{10_000, 0} {
		_, err := device.Publish(t.Context(), &paho.Publish{Topic: "state", QoS: 1, Retain: true, Payload: make([]byte, size)})
		b.must(err)
		seed.Await(t, "the usage is the topic's record and the retained copy", func() bool {
			return b.quotaOf("/").Measure(t.Context(), vhostquota.Bytes)/1000 == int64(10+size/1000)
		})
	}
}
