package rabbitmq

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/importer/sidebyside"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// A one-way import forwards messages in one direction, and only for its own queues. These checks
// warn about the harm that can cause while both brokers have clients.

// warnOfFederation warns about the source's federation upstreams. It shows no address, because an
// address may contain a password, and would not prove that the upstream is this broker.
func (r *RabbitMQ) warnOfFederation(file definitions) {
	for _, p := range file.identities("parameters") {
		if p.Component == "federation-upstream" && !r.Both { // -both has its own check
			r.WarnOnce("the source has the federation upstream %v; if that is this broker, the import brings back what was "+
				"published here, so messages come TWICE or more: remove the federation, or unbind the imported queues there", p)
		}
	}
}

// warnOfLateFederation warns about upstreams added since the definitions were last read.
func (r *RabbitMQ) warnOfLateFederation(ctx context.Context) {
	var parameters json.RawMessage
	if r.askOnce(ctx, "parameters", &parameters) == nil { // the source may be down, and the next run checks again
		file := definitions{"parameters": parameters}
		file.filter("parameters", func(e entry) bool { return r.Vhosts.Matches(e.Vhost) })
		r.warnOfFederation(file)
	}
}

// federatedHeader is in every message that federation has forwarded.
const federatedHeader = "x-received-from"

// warnOfMessages warns about a queue before storing its first message that expects a reply, that
// came through federation, or whose CC header could route it again.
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

// dropUnchosen removes the unselected queues, and their bindings, from the file. Nothing would
// consume from them here, so they would only fill the disk.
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
	if len(names) > 0 && !r.Both { // checkVhosts reports them
		r.WarnOnce("%s: %s", unchosenWarning, importer.SomeOf(names))
	}
}

const unchosenWarning = "the queues that are left out are not declared here by this run, and then get NOTHING that is published or dead-lettered here"

// skipNameConflicts skips the queues whose names belong to a topic, stream or exclusive queue here.
// It removes their bindings from the file, because those would feed the unrelated local object.
func (r *RabbitMQ) skipNameConflicts(ctx context.Context, file definitions) error {
	if !r.Definitions || len(r.queues) == 0 {
		return nil
	}
	var all []queueFacts
	if err := r.Persist(ctx, func() error { return r.Get(ctx, "/api/queues", &all) }); err != nil {
		return err
	}
	here, violations := byName(all), map[place]bool{}
	for _, q := range r.queues {
		if f := here[[2]string{q.vhost, q.name}]; q.isStream || f.Type != "stream" && !f.Exclusive {
			continue
		}
		if _, err := r.checkQueue(ctx, q, true); importer.HasStatus(err, http.StatusBadRequest) {
			violations[q.place()] = true
			r.leaveQueue(q, err)
		} else if err != nil && !errtype.Is[*importer.StatusError](err) { // prepare reports other refusals
			return err
		}
	}
	file.filter("bindings", func(e entry) bool { return !violations[e.destination()] })
	return nil
}
