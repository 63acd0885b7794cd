package oracle

import (
	"fmt"
	"maps"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// patterns are what teams do. found draws a team's traits, and returns the two phases of its rounds.
var patterns = map[string]struct {
	weight   int
	isSteady bool // all its queues are always in use
	found    func(*team) (prepare, work func())
}{
	"workers":     {3, true, workers},
	"routing":     {4, true, routing},
	"calls":       {6, true, calls},
	"retries":     {2, true, retries},
	"delays":      {1, false, delays},
	"limits":      {3, false, limits},
	"expiry":      {1, false, expiring},
	"stream":      {2, false, stream},
	"changes":     {3, false, changes},
	"rights":      {1, true, rights},
	stompPattern:  {0, true, broadcasts},
	alarmPattern:  {0, false, alarm},
	outagePattern: {0, false, outage},
}

// expiry is long enough that a busy machine does not let a queue expire that is in use.
const expiry = 12 * time.Second

var quorum = amqp.Table{"x-queue-type": "quorum"}

// fieldValues has each kind of value that a header can have.
var fieldValues = []any{
	"text", "", "grüße", true, int8(-1), int16(2), int32(3), int64(3), int64(1<<53 + 1), float32(1.5), 2.0, 2.5, nil, []byte("text"), []byte{0xff, 0},
	amqp.Decimal{Scale: 2, Value: 314}, time.Unix(1_700_000_000, 0), []any{"a", int32(1)}, amqp.Table{"inner": int32(1)},
}

// richMessage has drawn properties.
func (tm *team) richMessage() amqp.Publishing {
	m := tm.message()
	m.Headers = amqp.Table{"a": pick(tm.r, fieldValues...), "b": pick(tm.r, fieldValues...)}
	m.DeliveryMode, m.Priority = pick(tm.r, amqp.Transient, amqp.Persistent), pick[uint8](tm.r, 0, 0, 3, 9)
	m.ContentType, m.CorrelationId, m.Expiration = pick(tm.r, "", "text/plain"), pick(tm.r, "", "c1"), pick(tm.r, "", "", "900000")
	m.Timestamp, m.UserId = pick(tm.r, time.Time{}, time.Unix(1_700_000_000, 0)), pick(tm.r, "", "", tm.user)
	m.Body = make([]byte, pick(tm.r, 0, 10, 10, 10, 10, 10, 10, 140_000))
	return m
}

// workers share a queue. They also move under load, and at times all have stopped.
func workers(tm *team) (prepare, work func()) {
	queue, exchange := tm.prefix+"jobs", trait(tm, "", tm.prefix+"work")
	arguments := trait(tm, nil, quorum, amqp.Table{"x-single-active-consumer": true}, amqp.Table{"x-max-priority": int32(5)})
	habit := trait(tm, "consume", "consume", "poll")
	setUp := func(s *service) {
		if s.queue(queue, durable, arguments); exchange != "" {
			s.exchange(exchange, amqp.ExchangeDirect, durable, nil)
			s.bind(queue, exchange, queue, nil)
		}
		if habit == "poll" {
			s.poll(queue, s.inspect)
		} else {
			s.consume(queue, nil, s.inspect)
		}
	}
	var first, second *service
	var pending []string
	if habit == "poll" && tm.site.lacksStatistics {
		isThere := func(s *service) bool { return s != nil && s.side == tm.old }
		tm.caveat = caveat{queue: queue, words: "a worker that polls there gets nothing from here"}
		tm.risk = func() excuse { return tm.caveat.excuse(isThere(first) || isThere(second)) }
	}
	prepare = func() {
		if tm.chance(4) && !tm.isSteady() && tm.round > tm.begins && tm.round < afterward {
			tm.retire(&first)
			tm.retire(&second)
		} else if tm.deploy(&first, "worker", setUp); tm.chance(3) {
			tm.deploy(&second, "worker", setUp)
		} else {
			tm.retire(&second)
		}
	}
	return prepare, func() {
		for range 2 {
			tm.briefly("publisher", tm.somewhere(), func(s *service) {
				for range 4 {
					m := tm.richMessage()
					s.publish(exchange, queue, m)
					pending = append(pending, m.MessageId)
				}
			})
			if first != nil && tm.chance(3) {
				tm.deploy(&first, "worker", setUp)
			}
		}
		if first != nil {
			tm.expect("worker", pending...)
		}
	}
}

// retries fail each task once. As Celery does, the worker publishes it again to the exchange and
// with the key that it came with.
func retries(tm *team) (prepare, work func()) {
	queue, exchange := tm.prefix+"celery", trait(tm, "", tm.prefix+"tasks", tm.prefix+"tasks")
	key := queue
	if exchange != "" {
		key = "task.mail"
	}
	var worker *service
	prepare = func() {
		tm.deploy(&worker, "worker", func(s *service) {
			if s.queue(queue, durable, nil); exchange != "" {
				s.exchange(exchange, amqp.ExchangeTopic, durable, nil)
				s.bind(queue, exchange, "task.#", nil)
			}
			s.consume(queue, nil, func(d amqp.Delivery) bool {
				if d.Headers["retries"] != nil {
					return s.see(d)
				}
				headers := amqp.Table{"retries": int32(1)}
				maps.Copy(headers, d.Headers)
				s.publish(d.Exchange, d.RoutingKey, amqp.Publishing{MessageId: d.MessageId, Headers: headers})
				return true
			})
		})
		if tm.isJoined() && tm.rights != allNames && tm.round == max(tm.begins, founding+1) {
			tm.grantMissing()
		}
	}
	return prepare, func() { tm.expect("worker", tm.send(exchange, key, 3)...) }
}

// delays are Spring's way to retry: a rejected message waits in a queue until its TTL sends it back.
func delays(tm *team) (prepare, work func()) {
	queue, waiting, exchange := tm.prefix+"jobs", tm.prefix+"waiting", tm.prefix+"work"
	back := trait(tm, "", exchange)
	var worker *service
	prepare = func() {
		tm.deploy(&worker, "worker", func(s *service) {
			s.exchange(exchange, amqp.ExchangeDirect, durable, nil)
			s.queue(queue, durable, amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": waiting})
			s.queue(waiting, durable, amqp.Table{"x-dead-letter-exchange": back, "x-dead-letter-routing-key": queue, "x-message-ttl": int32(500)})
			s.bind(queue, exchange, queue, nil)
			s.consume(queue, nil, func(d amqp.Delivery) bool {
				deaths, _ := d.Headers["x-death"].([]any)
				for _, death := range deaths {
					if entry, _ := death.(amqp.Table); entry["reason"] == "rejected" && entry["count"] == int64(2) {
						return s.see(d)
					}
				}
				return false
			})
		})
	}
	return prepare, func() { tm.expect("worker", append(tm.send(exchange, queue, 2), tm.send("", waiting, 2)...)...) }
}

// limits overfill a queue whose worker is away or stuck. A limit applies to each side, so with a
// stuck worker it only counts that each message ends once: it is handled, dead or refused.
func limits(tm *team) (prepare, work func()) {
	const limit = 3
	queue, dead := tm.prefix+"jobs", tm.prefix+"dead"
	overflow, source := trait(tm, "drop-head", "reject-publish", "reject-publish-dlx"), trait(tm, "arguments", "policies", "operator-policies")
	arguments := amqp.Table{"x-dead-letter-exchange": dead}
	if arguments["x-overflow"] = overflow; source == "arguments" {
		arguments["x-max-length"] = int32(limit)
	}
	var isCapped bool
	var undertaker, worker *service
	var release chan struct{}
	if overflow == "reject-publish-dlx" && tm.policy["overflow"] != nil { // the dead-letter queue may refuse
		tm.caveat = caveat{queue: queue, words: "can be both dead-lettered and delivered"}
		tm.mayRepeat = func() excuse { return tm.caveat.excuse(true) }
	}
	end := func(how, id string) {
		if id[0] == 'm' {
			tm.note(how, id)
		}
		tm.note("anybody", id)
	}
	prepare = func() {
		if caps := !tm.chance(3); source != "arguments" && caps != isCapped {
			isCapped = caps
			tm.setPolicy(source, queue, map[bool]map[string]any{true: {"max-length": limit}}[caps])
		}
		tm.deploy(&undertaker, "undertaker", func(s *service) {
			s.exchange(dead, amqp.ExchangeFanout, durable, nil)
			s.bind(s.queue(dead, durable, nil), dead, "", nil)
			s.queue(queue, durable, arguments)
			s.consume(dead, nil, func(d amqp.Delivery) bool { end("undertaker", d.MessageId); return true })
		})
		if release = nil; tm.chance(2) {
			stuck := make(chan struct{})
			release, worker = stuck, tm.start("stuck worker", tm.somewhere())
			worker.queue(queue, durable, arguments)
			worker.do(func() error { return worker.ch.Qos(1, 0, false) })
			worker.consume(queue, nil, func(d amqp.Delivery) bool { <-stuck; end("worker", d.MessageId); return true })
		}
	}
	return prepare, func() {
		var ids []string
		tm.briefly("publisher", tm.somewhere(), func(s *service) {
			for range limit + 4 {
				m := tm.message()
				if release != nil {
					m.MessageId = "stuck " + m.MessageId
					time.Sleep(pollPause / 5) // so that the side of the worker fills up first
				}
				if ids = append(ids, m.MessageId); !s.offer("", queue, m) && overflow != "reject-publish-dlx" {
					end("publisher", m.MessageId)
				}
			}
		})
		if release != nil {
			tm.pause()
			close(release)
		} else {
			worker = tm.start("worker", tm.somewhere())
			worker.consume(queue, nil, func(d amqp.Delivery) bool { end("worker", d.MessageId); return true })
		}
		tm.expect("anybody", ids...)
		tm.retire(&worker)
	}
}

// expiring has a queue that only declarations keep alive, and one that nobody uses.
func expiring(tm *team) (prepare, work func()) {
	kept, unused := tm.prefix+"kept", tm.prefix+"unused"
	arguments := amqp.Table{"x-expires": int32(expiry.Milliseconds())}
	if trait(tm, "arguments", "policy") == "policy" {
		tm.setPolicy("policies", tm.prefix, map[string]any{"expires": expiry.Milliseconds()})
		arguments = nil
	}
	tm.briefly("passer-by", tm.somewhere(), func(s *service) { s.queue(unused, durable, arguments) })
	var keeper *service
	var pending []string
	prepare = func() {
		tm.deploy(&keeper, "keeper", func(s *service) {
			s.queue(kept, durable, arguments)
			s.repeat(func() { s.queue(kept, durable, arguments) })
		})
	}
	return prepare, func() {
		if pending = append(pending, tm.send("", kept, 2)...); tm.round == gathering {
			if tm.old.awaitAPI("queues/"+tm.vhost+"/"+unused, false) == nil && tm.here.awaitAPI("queues/"+tm.vhost+"/"+unused, false) == nil {
				tm.note("operator", "seen the unused queue go")
			}
		}
		if tm.chance(4) || tm.round == afterward {
			tm.briefly("reader", tm.somewhere(), func(s *service) {
				s.consume(kept, nil, s.see)
				tm.expect("reader", pending...)
			})
		}
	}
}

// stream has a reader that goes on from its offset. As the manual says, the publisher moves last.
func stream(tm *team) (prepare, work func()) {
	name, exchange := tm.prefix+"events", tm.prefix+"log"
	declare := func(s *service) {
		s.exchange(exchange, amqp.ExchangeFanout, durable, nil)
		s.bind(s.queue(name, durable, amqp.Table{"x-queue-type": "stream"}), exchange, "", nil)
	}
	tm.briefly("operator", tm.somewhere(), declare)
	next := int64(0)
	if tm.rejoins {
		tm.caveat = caveat{queue: name, words: "keep its publishers and readers on one side"}
		tm.risk = func() excuse { return tm.caveat.excuse(tm.round > rehearsal) }
	}
	prepare = func() {
		if tm.chance(5) && tm.round > tm.begins {
			side, waits := tm.authority(), tm.chance(2)
			tm.tell("the stream is deleted and declared again (after a pause: %v)", waits)
			tm.briefly("operator", side, func(s *service) {
				if s.deleteQueue(name); waits {
					tm.pause()
				}
				declare(s)
			})
			next = 0
		}
	}
	return prepare, func() {
		var wanted []string
		tm.briefly("publisher", tm.authority(), func(s *service) {
			for i, id := range s.send(exchange, "", 3) {
				wanted = append(wanted, fmt.Sprint(id, " at ", next+int64(i)))
			}
		})
		tm.briefly("reader", tm.somewhere(), func(s *service) {
			s.consume(name, amqp.Table{"x-stream-offset": next}, func(d amqp.Delivery) bool {
				s.note(fmt.Sprint(d.MessageId, " at ", d.Headers["x-stream-offset"]))
				return true
			})
			tm.expect("reader", wanted...)
		})
		next += int64(len(wanted))
	}
}
