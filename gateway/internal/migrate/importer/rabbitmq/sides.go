package rabbitmq

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/gateway/internal/migrate/importer"
	"github.com/polylog-broker/polylog/gateway/internal/migrate/sidebyside"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// An import carries messages one way, and only those of its queues. These checks are for the harm
// that follows while both sides have clients.

// warnOfFederation names the source's upstreams. It shows no address, which may hold a password,
// and could not tell by one whether the upstream is this broker.
func (r *RabbitMQ) warnOfFederation(file definitions) {
	for _, p := range file.identities("parameters") {
		if p.Component == "federation-upstream" && !r.Both { // -both checks
			r.WarnOnce("the source has the federation upstream %v; if that is this broker, the import brings back what was "+
				"published here, so messages come TWICE or more: remove the federation, or unbind the imported queues there", p)
		}
	}
}

// warnOfLateFederation names the upstreams that have appeared since the definitions were last read.
func (r *RabbitMQ) warnOfLateFederation(ctx context.Context) {
	var parameters json.RawMessage
	if r.askOnce(ctx, "parameters", &parameters) == nil { // the source may be away, and the next run asks again
		file := definitions{"parameters": parameters}
		file.filter("parameters", func(e entry) bool { return r.Vhosts.Matches(e.Vhost) })
		r.warnOfFederation(file)
	}
}

// federatedHeader is in each message that a federation has carried.
const federatedHeader = "x-received-from"

// warnOfMessages names a queue before the first of its messages is stored that asks for an answer,
// that a federation has brought, or whose CC header could route it again.
func (r *RabbitMQ) warnOfMessages(q *rabbitQueue, messages []importapi.Message) {
	for _, m := range messages {
		var p message.Properties
		if p.Parse(m.Properties) != nil {
			continue
		}
		if !q.hasRequests && len(p.ReplyTo) > 0 {
			q.hasRequests = true
			r.WarnOnce("%v has messages with a reply-to, and answers that are published here do NOT reach callers at the source; "+
				"use -both, or move a server together with its callers", q)
		}
		if _, isFederated := p.Headers.Get(federatedHeader); isFederated && !q.isFederated {
			q.isFederated = true
			r.WarnOnce("%v has messages that a federation has brought; if its upstream is this broker, they come TWICE or more", q)
		}
		if !q.hasCC && sidebyside.MayRepeatCC(&p) {
			q.hasCC = true
			r.WarnOnce("%v %s", q, sidebyside.CCWarning)
		}
	}
}

// dropUnchosen takes the queues that are left out, and their bindings, out of the file. Nobody
// would read them here, so they would only fill the disk.
func (r *RabbitMQ) dropUnchosen(file definitions) {
	isChosen := func(name string) bool { return r.Queues.Matches(name) && !(r.Both && isOfClient(name)) }
	var names []string
	file.filter("queues", func(e entry) bool {
		if !isChosen(e.Name) && !isOfClient(e.Name) {
			names = append(names, identity{Vhost: e.Vhost, Name: e.Name}.String())
		}
		return isChosen(e.Name)
	})
	file.filter("bindings", func(e entry) bool { return e.DestinationType != "queue" || isChosen(e.Destination) })
	if len(names) > 0 && !r.Both { // checkVhosts names them
		r.WarnOnce("%s: %s", unchosenWarning, importer.SomeOf(names))
	}
}

const unchosenWarning = "the queues that are left out are not declared here by this run, and then get NOTHING that is published or dead-lettered here"

// leaveMisfits leaves the queues whose names belong to a topic, stream or exclusive queue here.
// It takes their bindings out of the file, which would otherwise feed that stranger.
func (r *RabbitMQ) leaveMisfits(ctx context.Context, file definitions) error {
	if !r.Definitions || len(r.queues) == 0 {
		return nil
	}
	var all []queueFacts
	if err := r.Persist(ctx, func() error { return r.Get(ctx, "/api/queues", &all) }); err != nil {
		return err
	}
	here, misfits := byName(all), map[place]bool{}
	for _, q := range r.queues {
		if f := here[[2]string{q.vhost, q.name}]; q.isStream || f.Type != "stream" && !f.Exclusive {
			continue
		}
		if _, err := r.checkQueue(ctx, q, true); importer.HasStatus(err, http.StatusBadRequest) {
			misfits[q.place()] = true
			r.leaveQueue(q, err)
		} else if err != nil && !errtype.Is[*importer.StatusError](err) { // prepare tells of other refusals
			return err
		}
	}
	file.filter("bindings", func(e entry) bool { return !misfits[e.destination()] })
	return nil
}
