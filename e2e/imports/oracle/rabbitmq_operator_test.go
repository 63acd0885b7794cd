package oracle

import (
	"net/http"
	"regexp"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// changes are an operator's. Arguments and types cannot be changed, so the object is deleted and
// declared again, on either side. If the status then names a conflict, the operator deletes the
// outdated copy.
func changes(tm *team) (prepare, work func()) {
	queue, exchange := tm.prefix+"jobs", tm.prefix+"work"
	kind, arguments := amqp.ExchangeDirect, amqp.Table{}
	declare := func(s *service) {
		s.exchange(exchange, kind, durable, nil)
		s.bind(s.queue(queue, durable, arguments), exchange, "job", nil)
	}
	tm.briefly("operator", tm.somewhere(), declare)
	var outdated func()
	var hasBacklog bool
	prepare = func() {
		if outdated = nil; tm.round == tm.begins {
			return
		}
		side, change, waits := tm.somewhere(), pick(tm.r, "arguments", "arguments", "type", "backlog"), tm.chance(3)
		other := map[*rabbitSide]*rabbitSide{tm.old: tm.here, tm.here: tm.old}[side]
		tm.tell("a change of the %s (with a pause: %v)", change, waits)
		path := "queues/" + tm.vhost + "/" + queue
		switch hasBacklog = change == "backlog"; change {
		case "arguments":
			arguments = amqp.Table{"x-max-length": int32(100 + tm.round)}
		case "type":
			path = "exchanges/" + tm.vhost + "/" + exchange
			kind = map[string]string{amqp.ExchangeDirect: amqp.ExchangeTopic, amqp.ExchangeTopic: amqp.ExchangeDirect}[kind]
		case "backlog": // the operator wants to be rid of it
			tm.briefly("publisher", tm.somewhere(), func(s *service) {
				for _, id := range s.send(exchange, "job", 2) {
					tm.excused[fact{"worker", id}] = isRestored // it may also have crossed to the last worker's side
				}
			})
		}
		_, err := side.api(http.MethodDelete, path, nil)
		if tm.check(err); waits {
			tm.pause()
		}
		sameNode := *side // another node of RabbitMQ may not know of the deletion yet, and declare nothing
		sameNode.amqp = side.amqp[:1]
		tm.briefly("operator", &sameNode, declare)
		outdated = func() {
			_, err := other.api(http.MethodDelete, path, nil)
			tm.check(err)
		}
	}
	return prepare, func() {
		if outdated != nil && isConflict(tm.objection) {
			tm.tell("the outdated copy is deleted, because of %s", tm.objection)
			outdated()
			tm.pause()
			tm.pause()
		}
		if outdated != nil {
			tm.objection = "" // it was resolved or waited for, so it excuses nothing
		}
		ids := tm.send(exchange, "job", 3)
		tm.briefly("worker", tm.somewhere(), func(s *service) {
			s.queue(queue, durable, arguments)
			s.consume(queue, nil, s.see)
			tm.expect("worker", ids...)
		})
		if hasBacklog && tm.isJoined() { // what the worker has left of it would undo the next deletion too
			tm.pause()
			for _, side := range []*rabbitSide{tm.old, tm.here} {
				_, err := side.api(http.MethodDelete, "queues/"+tm.vhost+"/"+queue+"/contents", nil)
				tm.check(err)
			}
		}
	}
}

// isConflict reports whether the status asks the operator to delete one copy. Without a conflict
// the copies are equal, and deleting one deletes the object and its bindings on both brokers.
func isConflict(objection string) bool { return strings.Contains(objection, "delete the wrong one") }

// grantMissing adds to the team's write permission what -dry-run asks for.
func (tm *team) grantMissing() {
	tm.pause()
	output, _ := tm.operator.run(tm.command()+" -both -dry-run", nil)
	if asked := regexp.MustCompile(`of the user '` + tm.user + `' in vhost '\w+' \((\S+)\)`).FindStringSubmatch(output); asked != nil {
		tm.tell("the user may also write to %s", asked[1])
		tm.put("permissions/"+tm.vhost+"/"+tm.user, map[string]any{"configure": tm.rights, "read": tm.rights, "write": tm.rights + "|" + asked[1]})
	}
}

const alarmPattern = "alarm"

// alarm fills the old broker's memory with a backlog. A new worker must be able to take that, also
// while a message waits for the blocked broker.
func alarm(tm *team) (prepare, work func()) {
	jobs, mail := tm.prefix+"jobs", tm.prefix+"mail"
	var mailer *service
	prepare = func() {
		tm.deploy(&mailer, "worker", func(s *service) {
			s.queue(jobs, durable, nil)
			s.consume(s.queue(mail, durable, nil), nil, s.see)
		})
	}
	return prepare, func() {
		if tm.round != founding+2 && tm.round != founding+3 {
			tm.expect("worker", tm.send("", mail, 2)...)
			return
		}
		stuck := tm.start("worker", tm.old)
		stuck.do(func() error { return stuck.ch.Qos(1, 0, false) })
		stuck.consume(jobs, nil, func(d amqp.Delivery) bool {
			<-stuck.stopping
			time.Sleep(pollPause) // its consumer is cancelled meanwhile
			return stuck.see(d)
		})
		tm.pause()
		var backlog []string
		tm.briefly("publisher", tm.old, func(s *service) { backlog = s.send("", jobs, 10) })
		tm.check(tm.site.setAlarm(true))
		publisher, job, letter := tm.start("publisher", tm.here), tm.message(), tm.message()
		publisher.running.Go(func() {
			publisher.publish("", jobs, job)
			publisher.publish("", mail, letter)
		})
		tm.pause()
		stuck.stop()
		worker := tm.start("worker", tm.here)
		worker.consume(jobs, nil, worker.see)
		if tm.expect("worker", backlog...); !tm.isLate {
			tm.note("operator", "seen the backlog go during the alarm of "+job.MessageId)
		}
		tm.check(tm.site.setAlarm(false))
		tm.expect("worker", job.MessageId, letter.MessageId)
		publisher.stop()
		worker.stop()
	}
}

// rights has an operator who forbids a routing key and allows it again.
func rights(tm *team) (prepare, work func()) {
	queue, exchange := tm.prefix+"jobs", tm.prefix+"topics"
	var worker *service
	var isForbidden bool
	prepare = func() {
		tm.deploy(&worker, "worker", func(s *service) {
			s.exchange(exchange, amqp.ExchangeTopic, durable, nil)
			s.bind(s.queue(queue, durable, nil), exchange, "#", nil)
			s.consume(queue, nil, s.see)
		})
		if tm.chance(2) {
			isForbidden = !isForbidden
			body := map[bool]map[string]any{true: {"exchange": exchange, "write": "^open$", "read": ".*"}}[isForbidden]
			tm.define("topic-permissions/"+tm.vhost+"/"+tm.user, body, "vhosts/"+tm.vhost+"/topic-permissions", exchange)
		}
	}
	return prepare, func() {
		tm.briefly("publisher", tm.somewhere(), func(s *service) {
			ids := s.send(exchange, "open", 1)
			s.tolerate()
			if secret := s.send(exchange, "secret", 1); !isForbidden {
				ids = append(ids, secret...)
			}
			tm.expect("worker", ids...)
		})
	}
}

const outagePattern = "outage"

// outage takes Polylog away for longer than the queues of its workers may be unused.
func outage(tm *team) (prepare, work func()) {
	const away = founding + 2
	kinds := []string{"classic", "quorum"}
	tm.caveat = caveat{queue: tm.prefix + "quorum", words: "it can expire there with its messages while Polylog is unreachable"}
	var worker *service
	setUp := func(s *service) {
		for _, kind := range kinds {
			queue := s.queue(tm.prefix+kind, durable, amqp.Table{"x-queue-type": kind, "x-expires": int32(expiry.Milliseconds())})
			s.consume(queue, nil, s.see)
		}
	}
	return func() { tm.deploy(&worker, "worker", setUp) }, func() {
		var ids []string
		send := func(s *service) {
			for _, kind := range kinds {
				for _, id := range s.send("", tm.prefix+kind, 2) {
					ids = append(ids, id)
					tm.excused[fact{"worker", id}] = tm.caveat.excuse(kind == "quorum" && tm.round == away && tm.site.isVersion3())
				}
			}
		}
		if tm.round != away {
			tm.briefly("publisher", tm.somewhere(), send)
			tm.expect("worker", ids...)
			return
		}
		before := worker
		worker = tm.start("worker", tm.here)
		setUp(worker)
		before.stop()
		tm.pause()
		worker.tolerate()
		for _, node := range tm.nodes {
			tm.check(node.Kill())
		}
		tm.briefly("publisher", tm.old, send)
		if tm.operator != nil {
			time.Sleep(2 * expiry)
		}
		tm.briefly("publisher", tm.old, send)
		for _, node := range tm.nodes {
			tm.check(node.Begin())
		}
		for _, node := range tm.nodes {
			tm.check(node.AwaitReady())
		}
		before, worker = worker, tm.start("worker", tm.here)
		setUp(worker)
		before.stop()
		tm.expect("worker", ids...)
	}
}
