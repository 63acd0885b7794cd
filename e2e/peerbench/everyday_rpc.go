package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	directReplyTo = "amq.rabbitmq.reply-to"
	// servicePrefetch is the default of Spring AMQP's listeners.
	servicePrefetch = 250
)

// rpc is a load of consecutive calls through a durable queue, answered by direct reply-to. Nobody
// uses confirms. The delivery latency is that of the whole call.
type rpc struct {
	queueType    string
	deliveryMode uint8 // of requests and replies
}

// run connects a client to each node and its service to the next node. The clients take turns, so
// that the result does not depend on which node is the leader.
func (r rpc) run(ctx context.Context, t *trial) error {
	var calls []func() error
	for node := range t.amqp {
		queue := fmt.Sprint(t.name, "-", node)
		if err := r.startService(ctx, t, node+1, queue); err != nil {
			return err
		}
		call, err := r.connectClient(ctx, t, node, queue)
		if err != nil {
			return err
		}
		calls = append(calls, call)
	}
	for i := 0; t.sending.Err() == nil; i++ {
		if err := calls[i%len(calls)](); err != nil {
			return err
		}
	}
	t.stopped.Store(true)
	<-ctx.Done()
	return nil
}

// startService declares a queue, and echoes its requests until ctx ends.
func (r rpc) startService(ctx context.Context, t *trial, node int, queue string) error {
	ch, err := t.channel(ctx, node)
	if err != nil {
		return err
	}
	if _, err := ch.QueueDeclare(queue, true, false, false, false, amqp.Table{"x-queue-type": r.queueType}); err != nil {
		return err
	}
	if err := ch.Qos(servicePrefetch, 0, false); err != nil {
		return err
	}
	requests, err := ch.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	go func() {
		for d := range requests { // an error below ends the deliveries too
			ch.Publish("", d.ReplyTo, false, false, amqp.Publishing{DeliveryMode: r.deliveryMode, Body: d.Body})
			d.Ack(false)
		}
		t.fail(errors.New("a service has ended"))
	}()
	return nil
}

// connectClient returns a function that makes one call and records its latency.
func (r rpc) connectClient(ctx context.Context, t *trial, node int, queue string) (call func() error, err error) {
	ch, err := t.channel(ctx, node)
	if err != nil {
		return nil, err
	}
	replies, err := ch.Consume(directReplyTo, "", true, false, false, false, nil)
	if err != nil {
		return nil, err
	}
	return func() error {
		request := amqp.Publishing{DeliveryMode: r.deliveryMode, ReplyTo: directReplyTo, Body: bodyOf(time.Now())}
		if err := ch.Publish("", queue, false, false, request); err != nil {
			return err
		}
		if reply := <-replies; !bytes.Equal(reply.Body, request.Body) {
			return errors.New("a call got no reply, or the reply to another call")
		}
		t.delivered(request.Body)
		return nil
	}, nil
}
