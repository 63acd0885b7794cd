package main

import (
	"context"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func kafkaClient(host string, opts ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(opts,
		kgo.SeedBrokers(host), kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha512Mechanism()),
		kgo.DialTimeout(dialTimeout), kgo.AllowAutoTopicCreation(), kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, func() string {
			return time.Now().Format("15:04:05.000 ")
		})),
	)...)
	if err != nil {
		log.Fatal(err)
	}
	return c
}

func byKafka(host, topic string) protocol {
	producer := kafkaClient(host, kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(0))
	consumer := kafkaClient(host, kgo.ConsumeTopics(topic), kgo.ConsumerGroup(topic))
	return protocol{
		publish: func(body []byte) error {
			return producer.ProduceSync(context.Background(), kgo.SliceRecord(body)).FirstErr()
		},
		consume: func(received func([]byte)) error {
			for {
				fetches := consumer.PollFetches(context.Background())
				fetches.EachRecord(func(r *kgo.Record) { received(r.Value) })
				if err := fetches.Err(); err != nil {
					return err
				}
			}
		},
	}
}

// readAgain returns how many numbers a topic has without a gap. It reads until it has enough.
func readAgain(ctx context.Context, host, topic string, enough int) int {
	c := kafkaClient(host, kgo.ConsumeTopics(topic))
	defer c.Close()
	var stored numbers
	for stored.whole < enough && ctx.Err() == nil {
		c.PollFetches(ctx).EachRecord(func(r *kgo.Record) { stored.add(r.Value) })
	}
	return stored.whole
}
