package main

import (
	"context"
	"errors"
	"net"

	amqp "github.com/rabbitmq/amqp091-go"
)

func byAMQP(host, queue string) protocol {
	open := func() (*amqp.Connection, *amqp.Channel, error) {
		conn, err := amqp.DialConfig("amqp://"+host, amqp.Config{
			SASL: []amqp.Authentication{&amqp.PlainAuth{Username: user, Password: password}},
			Dial: func(network, address string) (net.Conn, error) { return net.DialTimeout(network, address, dialTimeout) },
		})
		if err != nil {
			return nil, nil, err
		}
		channel, err := conn.Channel()
		if err == nil {
			_, err = channel.QueueDeclare(queue, true, false, false, false, amqp.Table{"x-ack-policy": "retain"})
		}
		if err == nil {
			err = channel.Confirm(false)
		}
		if err != nil {
			conn.Close()
			return nil, nil, err
		}
		return conn, channel, nil
	}
	var conn *amqp.Connection
	var channel *amqp.Channel
	publish := func(body []byte) (err error) {
		if conn == nil {
			if conn, channel, err = open(); err != nil {
				return err
			}
		}
		if err = publishConfirmed(channel, queue, body); err != nil {
			go conn.Close()
			conn = nil
		}
		return err
	}
	consume := func(received func([]byte)) error {
		conn, channel, err := open()
		if err != nil {
			return err
		}
		defer conn.Close()
		deliveries, err := channel.Consume(queue, "", false, false, false, false, nil)
		if err != nil {
			return err
		}
		for d := range deliveries {
			received(d.Body)
			d.Ack(false) // a failure ends the deliveries
		}
		return amqp.ErrClosed
	}
	return protocol{publish, consume}
}

func publishConfirmed(channel *amqp.Channel, queue string, body []byte) error {
	ctx, cancel := context.WithTimeout(context.Background(), confirmTimeout)
	defer cancel()
	confirm, err := channel.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body})
	if err != nil {
		return err
	}
	confirmed, err := confirm.WaitContext(ctx)
	if err == nil && !confirmed {
		err = errors.New("the message was not confirmed")
	}
	return err
}
