package main

import amqp "github.com/rabbitmq/amqp091-go"

// fillQueues declares N queues with so many messages in each.
func (t *trial) fillQueues(messages int) {
	t.onChannels(func(ch channel, i int) {
		ch.declare(i)
		ch.publish(i, messages, small)
	})
}

func queues(t *trial) {
	t.fillQueues(1)
	t.crash()
	t.onChannels(func(ch channel, i int) {
		n, err := ch.QueueDelete(name(i), false, false, false)
		t.must(err)
		t.expect("messages deleted", n, 1)
	})
}

func declareOnChannels(t *trial) { t.onChannels(func(ch channel, i int) { ch.declare(i) }) }

func declareOnConnections(t *trial) {
	chs := listOf(64, func(int) channel { return t.channel(t.amqp()) })
	t.spread(t.n, len(chs), func(w, i int) { chs[w].declare(i) })
}

func exclusive(t *trial) {
	t.onChannels(func(ch channel, i int) {
		_, err := ch.QueueDeclare(name(i), false, true, true, false, nil)
		t.must(err)
	})
	t.begin()
	t.crash()
	t.queue(t.n - 1) // fails while the exclusive queue of this name exists
}

func channels(t *trial) {
	first, c := t.queue(0), t.amqp()
	t.together(func(int) { t.channel(c).publish(0, 10, small) })
	t.expect("messages", first.declare(0), 10*t.n)
}

// measureAcks measures only the acknowledgement of n deliveries, one by one.
func (t *trial) measureAcks(deliveries <-chan amqp.Delivery, n int) {
	t.begin()
	for range n {
		t.must(receive(t, deliveries).Ack(false))
	}
}

func busy(t *trial) {
	t.fillQueues(2)
	ch := t.queue(0)
	ch.publish(0, 2000, small)
	t.must(ch.Qos(1, 0, false))
	t.measureAcks(listOf(t.n, ch.consume)[0], 2000)
}

func workers(t *trial) {
	t.queue(0).publish(0, t.n+2000, small)
	c := t.amqp()
	t.measureAcks(listOf(t.n, func(int) <-chan amqp.Delivery {
		ch := t.channel(c)
		t.must(ch.Qos(1, 0, false))
		return ch.consume(0)
	})[0], 2000)
}

func idleWorkers(t *trial) {
	publisher, jobs := t.queue(0), make(chan amqp.Delivery, 1)
	t.openChannels(func(ch channel) {
		t.must(ch.Qos(1, 0, false))
		go func(deliveries <-chan amqp.Delivery) {
			for d := range deliveries {
				jobs <- d
			}
		}(ch.consume(0))
	})
	t.begin()
	for range 500 {
		publisher.publish(0, 1, small)
		t.must(receive(t, jobs).Ack(false))
	}
}

func idleChannels(t *trial) {
	t.openChannels(func(channel) {})
	t.rest()
}

// openChannels opens N channels, on as many connections as they need.
func (t *trial) openChannels(use func(channel)) {
	const perConnection = 1000
	connections := listOf(t.n/perConnection+1, func(int) *amqp.Connection { return t.amqp() })
	t.spread(t.n, 32, func(_, i int) { use(t.channel(connections[i/perConnection])) })
}

func sharedPrefetch(t *trial) {
	const prefetch = 10
	each := 10_000 / t.n
	t.fillQueues(each)
	ch, all := t.queue(0), make(chan amqp.Delivery, prefetch)
	t.must(ch.Qos(prefetch, 0, true))
	for _, deliveries := range listOf(t.n, ch.consume) {
		go func() {
			for d := range deliveries {
				all <- d
			}
		}()
	}
	t.measureAcks(all, each*t.n)
}

func waiting(t *trial) {
	t.queue(0).publish(0, t.n, small)
	t.crash()
	t.queue(0).drain(0, t.n, len(small.Body))
}

func unacked(t *trial) {
	ch := t.queue(0)
	ch.publish(0, t.n, small)
	deliveries := ch.consume(0)
	takeAll := func() []uint64 {
		return listOf(t.n, func(int) uint64 { return receive(t, deliveries).DeliveryTag })
	}
	for _, tag := range takeAll() {
		t.must(ch.Nack(tag, false, true))
	}
	for tags, i := takeAll(), t.n-1; i >= 0; i -= 2 {
		t.must(ch.Ack(tags[i], false))
	}
	ch.declare(0) // its answer makes the acks durable
	t.crash()
	t.queue(0).drain(0, t.n/2, len(small.Body))
}

func gets(t *trial) {
	t.queue(0).publish(0, t.n, small)
	for range 2 {
		ch := t.queue(0)
		for range t.n {
			ch.get(0)
		}
		t.crash()
	}
}

// forAll returns a message whose header CC or BCC names all N queues.
func (t *trial) forAll(header string, body []byte) amqp.Publishing {
	return amqp.Publishing{Body: body, Headers: amqp.Table{header: listOf(t.n, func(i int) any { return name(i) })}}
}

func readAhead(t *trial) {
	declareOnChannels(t)
	t.queue(0).publish(0, 100, t.forAll("BCC", make([]byte, 10_000)))
	t.begin()
	t.onChannels(channel.get)
}

func carbonCopies(t *trial) {
	declareOnChannels(t)
	m, ch := t.forAll("CC", small.Body), t.queue(0)
	t.begin()
	ch.publish(0, 50, m)
	t.expect("messages", ch.declare(t.n-1), 50)
}

func headers(t *trial) {
	m, ch := amqp.Publishing{Headers: amqp.Table{}}, t.queue(0)
	for i := range t.n {
		m.Headers[name(i)] = "value"
	}
	ch.publish(0, 2000, m)
	ch.drain(0, 2000, 0)
}
