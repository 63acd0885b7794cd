package e2e

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/gateway/cli"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// cutoverGuide has the steps of docs/migrate/switching.md#switch-to-kafka. Those with a space are
// commands.
var cutoverGuide = []string{
	"exchange pair events -topic-per key",
	"move billing -to-group billing -topics auto -timeout 1s",
	"start-group", "switch-producer", "stop-group",
	"move billing -from-group billing -timeout 1s",
}

// guideRun follows steps while billing and shipping handle one event after each.
type guideRun struct {
	t                *testing.T
	b                *harness.Broker
	ch               *amqp.Channel
	member, producer *kgo.Client
	sent             []string
	handled          map[string][]string
	told             string // the first failure, warning or problem
}

func (r *guideRun) follow(step string) {
	switch {
	case step == "redeploy":
		redeployEvents(r.t, r.ch, "billing", "shipping")
	case step == "switch-producer":
		r.producer = client.Kafka(r.t, r.b, kgo.AllowAutoTopicCreation())
	case step == "start-group" && r.member == nil:
		r.member = client.Kafka(r.t, r.b, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("order.paid"), kgo.DisableAutoCommit())
	case step == "stop-group" && r.member != nil:
		r.member.Close()
		r.member = nil
	case strings.Contains(step, " "):
		var complaint, out bytes.Buffer
		cli.Run(r.t.Context(), cli.Env{Stdout: &out, Stderr: &complaint}, append(strings.Fields(step), "-http", r.b.HTTP))
		r.told = complaint.String()
	}
}

func (r *guideRun) sendAndHandle() {
	t, body := r.t, fmt.Sprint(len(r.sent))
	r.sent = append(r.sent, body)
	if r.producer != nil {
		client.Produce(t, r.producer, client.Record("order.paid", 0, body))
	} else {
		client.NewConfirmer(t, r.ch).Sends("events", "order.paid", amqp.Publishing{Body: []byte(body)}, true)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Second) // long enough for a survey
	defer cancel()
	for r.member != nil && ctx.Err() == nil {
		r.member.PollFetches(ctx).EachRecord(func(record *kgo.Record) {
			r.handled["billing"] = append(r.handled["billing"], string(record.Value))
			must(t, r.member.CommitRecords(t.Context(), record))
		})
	}
	for _, queue := range []string{"billing", "shipping"} {
		for range client.Ready(t, r.ch, queue) {
			d, _, err := r.ch.Get(queue, true)
			must(t, err)
			r.handled[queue] = append(r.handled[queue], string(d.Body))
		}
	}
	<-ctx.Done()
}

func (r *guideRun) readProblems() {
	if overview := admin.CallAPI(r.t, r.b.HTTP, "GET overview", ``); r.told == "" && strings.Contains(overview, `"next_step"`) {
		r.told = overview
	}
}

func TestMistakesInTheCutoverGuideAreHarmlessOrReported(t *testing.T) {
	t.Parallel()
	runs := [][]string{cutoverGuide}
	for i, step := range cutoverGuide {
		omitted := slices.Concat(cutoverGuide[:i], cutoverGuide[i+1:])
		runs = append(runs, omitted, slices.Insert(slices.Clone(cutoverGuide), i, step))
		if i > 0 {
			runs = append(runs, slices.Insert(slices.Clone(omitted), i-1, step))
		}
	}
	// In these runs, no later command can reveal the mistake.
	runs = append(runs, []string{"switch-producer"}, cutoverGuide[:2])
	for i, steps := range runs {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			sim.Needed(t)
			sim.Test(t)
			rng := seed.Rand(t)
			for range 2 {
				steps = slices.Insert(slices.Clone(steps), 1+rng.IntN(len(steps)), "redeploy")
			}
			r := &guideRun{t: t, handled: map[string][]string{}}
			r.b, r.ch = startEvents(t)
			must(t, r.ch.Confirm(false))
			for n := 0; n < len(steps) && r.told == ""; n++ {
				r.follow(steps[n])
				r.sendAndHandle()
				r.readProblems()
			}
			isExact := slices.Equal(r.handled["billing"], r.sent) && slices.Equal(r.handled["shipping"], r.sent)
			if r.told == "" && (!isExact || i == 0) {
				time.Sleep(time.Minute) // of simulated time
				r.readProblems()
			}
			if !isExact && r.told == "" || i == 0 && r.told != "" {
				t.Errorf("after %q the services have handled %v of %v, and the operator was told %q", steps, r.handled, r.sent, r.told)
			}
		})
	}
}
