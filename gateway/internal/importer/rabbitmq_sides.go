package importer

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// An import carries messages one way, and only those of its queues. These checks are for the harm
// that follows while both sides have clients.

// warnOfFederation names the source's upstreams. It shows no address, which may hold a password,
// and could not tell by one whether the upstream is this broker.
func (r *RabbitMQ) warnOfFederation(file definitions) {
	for _, p := range file.identities("parameters") {
		if p.Component == "federation-upstream" && r.source.Product != polylog && !r.Both { // a Polylog runs none, and -both checks
			r.warnOnce("the source has the federation upstream %v; if that is this broker, the import brings back what was "+
				"published here, so messages come TWICE or more: remove the federation, or unbind the imported queues there", p)
		}
	}
}

// warnOfLateFederation names the upstreams that have appeared since the definitions were last read.
func (r *RabbitMQ) warnOfLateFederation(ctx context.Context) {
	var parameters json.RawMessage
	if r.askOnce(ctx, "parameters", &parameters) == nil { // the source may be away, and the next run asks again
		file := definitions{"parameters": parameters}
		file.filter("parameters", func(e entry) bool { return r.Vhosts.matches(e.Vhost) })
		r.warnOfFederation(file)
	}
}

// federatedHeader is in each message that a federation has carried.
const federatedHeader = "x-received-from"

// warnOfMessages names a queue before the first of its messages is stored that asks for an answer,
// or that a federation has brought.
func (r *RabbitMQ) warnOfMessages(q *rabbitQueue, messages []importapi.Message) {
	for _, m := range messages {
		var p message.Properties
		if p.Parse(m.Properties) != nil {
			continue
		}
		if !q.hasRequests && len(p.ReplyTo) > 0 {
			q.hasRequests = true
			r.warnOnce("%v has messages with a reply-to, and answers that are published here do NOT reach callers at the source; "+
				"use -both, or move a server together with its callers", q)
		}
		if _, isFederated := p.Headers.Get(federatedHeader); isFederated && !q.isFederated {
			q.isFederated = true
			r.warnOnce("%v has messages that a federation has brought; if its upstream is this broker, they come TWICE or more", q)
		}
	}
}

// warnOfUnchosen names the bound queues that are created here although their messages do not come.
// Without them, what is published here would be lost to their consumers.
func (r *RabbitMQ) warnOfUnchosen(file definitions) {
	var names []string
	for _, b := range file.entries("bindings") {
		if b.DestinationType == "queue" && !r.Queues.matches(b.Destination) && !isOfClient(b.Destination) {
			names = append(names, identity{Vhost: b.Vhost, Name: b.Destination}.String())
		}
	}
	if len(names) > 0 {
		r.warnOnce("these queues are not chosen, but are bound here too, and keep what is published here until their consumers move; "+
			"delete those here that never will: %s", someOf(names))
	}
}

// leaveMisfits leaves the queues whose names belong to a topic, stream or exclusive queue here.
// It takes their bindings out of the file, which would otherwise feed that stranger.
func (r *RabbitMQ) leaveMisfits(ctx context.Context, file definitions) error {
	if !r.Definitions || len(r.queues) == 0 {
		return nil
	}
	var all []queueFacts
	if err := r.persist(ctx, func() error { return r.get(ctx, "/api/queues", &all) }); err != nil {
		return err
	}
	here, misfits := byName(all), map[place]bool{}
	for _, q := range r.queues {
		if f := here[[2]string{q.vhost, q.name}]; q.isStream || f.Type != "stream" && !f.Exclusive {
			continue
		}
		if _, err := r.checkQueue(ctx, q, true); hasStatus(err, http.StatusBadRequest) {
			misfits[q.place()] = true
			r.leaveQueue(q, err)
		} else if err != nil && !errors.As(err, new(*StatusError)) { // prepare tells of other refusals
			return err
		}
	}
	file.filter("bindings", func(e entry) bool { return !misfits[e.destination()] })
	return nil
}
