package oracle

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"
)

// callStyle is how a library gets an answer to its caller, with that library's defaults.
type callStyle struct {
	// listen prepares for answers at an address with a new name. It returns what the request's
	// reply-to and body say.
	listen func(s *service, name string) (replyTo, body string)
	answer func(s *service, request amqp.Delivery, m amqp.Publishing)
	// isBroadcast says that each server has a queue of its own, and that all answer.
	isBroadcast bool
}

func (s *service) answers() string { return s.team.prefix + "answers" }

func answerDirectly(s *service, request amqp.Delivery, m amqp.Publishing) {
	s.publish("", request.ReplyTo, m)
}

func answerByExchange(s *service, request amqp.Delivery, m amqp.Publishing) {
	s.publish(s.answers(), request.ReplyTo, m)
}

var callerName = regexp.MustCompile(`t\d\.caller\d+`)

func addressIn(request amqp.Delivery) string { return string(callerName.Find(request.Body)) }

var celeryResults = amqp.Table{"x-expires": int32(86_400_000)}

var callStyles = map[string]callStyle{
	"Spring's direct reply": {answer: answerDirectly, listen: func(s *service, _ string) (string, string) {
		s.consume(directReply, nil, s.see)
		return directReply, ""
	}},
	"Spring's temporary queue": {answer: answerDirectly, listen: func(s *service, _ string) (string, string) {
		queue := s.queue("", exclusive, nil)
		s.consume(queue, nil, s.see)
		return queue, ""
	}},
	"Spring's reply address": {
		listen: func(s *service, name string) (string, string) {
			s.bind(s.queue(name, exclusive, nil), s.answers(), name, nil)
			s.consume(name, nil, s.see)
			return s.answers() + "/" + name, ""
		},
		answer: func(s *service, request amqp.Delivery, m amqp.Publishing) {
			exchange, key, _ := strings.Cut(request.ReplyTo, "/")
			s.publish(exchange, key, m)
		},
	},
	"EasyNetQ": {answer: answerByExchange, listen: func(s *service, name string) (string, string) {
		s.bind(s.queue(name, exclusive, nil), s.answers(), name, nil)
		s.consume(name, nil, s.see)
		return name, ""
	}},
	"nameko": {answer: answerByExchange, listen: func(s *service, name string) (string, string) {
		queue := s.queue(name+".reply", durable, amqp.Table{"x-expires": int32(300_000)})
		s.bind(queue, s.answers(), name, nil)
		s.consume(queue, nil, s.see)
		return name, ""
	}},
	"MassTransit": {
		listen: func(s *service, name string) (string, string) {
			s.exchange(name, amqp.ExchangeFanout, autoDelete, nil)
			s.bind(s.queue(name, transient, amqp.Table{"x-expires": int32(60_000)}), name, "", nil)
			s.consume(name, nil, s.see)
			return "", `{"responseAddress": "rabbitmq://broker/` + name + `?temporary=true"}`
		},
		answer: func(s *service, request amqp.Delivery, m amqp.Publishing) {
			s.exchange(addressIn(request), amqp.ExchangeFanout, autoDelete, nil)
			s.publish(addressIn(request), "", m)
		},
	},
	"Celery's get()": {answer: answerDirectly, listen: func(s *service, name string) (string, string) {
		s.consume(s.queue(name, autoDelete, celeryResults), nil, s.see)
		return name, ""
	}},
	"Celery's ready()": {answer: answerDirectly, listen: func(s *service, name string) (string, string) {
		s.poll(s.queue(name, autoDelete, celeryResults), s.see)
		return name, ""
	}},
	"Celery's control": {
		isBroadcast: true,
		listen: func(s *service, name string) (string, string) {
			s.bind(s.queue(name, autoDelete, celeryMailbox), s.answers(), name, nil)
			s.consume(name, nil, s.see)
			return "", `{"method": "ping", "reply_to": {"exchange": "` + s.answers() + `", "routing_key": "` + name + `"}}`
		},
		answer: func(s *service, request amqp.Delivery, m amqp.Publishing) {
			s.publish(s.answers(), addressIn(request), m)
		},
	},
}

var celeryMailbox = amqp.Table{"x-expires": int32(10_000), "x-message-ttl": int32(300_000)}

// calls have a caller that either runs for long, or asks as soon as it has started.
func calls(tm *team) (prepare, work func()) {
	style := callStyles[trait(tm, slices.Sorted(maps.Keys(callStyles))...)]
	requests, servers := tm.prefix+"requests", make([]*service, 1)
	if tm.isTemporary = true; style.isBroadcast {
		servers = make([]*service, 2)
	}
	var caller *service
	var replyTo, body string
	listen := func(s *service) { replyTo, body = style.listen(s, fmt.Sprint(tm.prefix, "caller", len(tm.services))) }
	var isFresh bool
	prepare = func() {
		for i := range servers {
			tm.deploy(&servers[i], "server", func(s *service) {
				s.exchange(requests, amqp.ExchangeFanout, durable, nil)
				s.exchange(s.answers(), amqp.ExchangeDirect, durable, nil)
				queue := requests
				if style.isBroadcast {
					queue = s.queue(fmt.Sprint(requests, len(tm.services)), autoDelete, celeryMailbox)
				} else {
					s.queue(queue, durable, nil)
				}
				s.bind(queue, requests, "", nil)
				s.consume(queue, nil, func(d amqp.Delivery) bool {
					style.answer(s, d, amqp.Publishing{MessageId: fmt.Sprintf("answer %d to %s", i, d.MessageId)})
					return s.see(d)
				})
			})
		}
		if isFresh = tm.chance(2) || tm.round == tm.begins; isFresh {
			tm.retire(&caller)
		} else {
			tm.deploy(&caller, "caller", listen)
		}
	}
	return prepare, func() {
		if isFresh {
			tm.deploy(&caller, "caller", listen)
			tm.tell("it calls at once")
		}
		for range 2 {
			m := tm.message()
			m.ReplyTo, m.Body = replyTo, []byte(body)
			caller.publish(requests, "", m)
			for i := range servers {
				tm.expect("caller", fmt.Sprintf("answer %d to %s", i, m.MessageId))
			}
			tm.await(outcome{{"server", m.MessageId}: len(servers)})
		}
	}
}
