package links

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"github.com/polylog-broker/polylog/gateway/links/amqpclient"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/protocols/amqp/queueinfo"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// remoteVhost is a vhost of another broker. Its connection lasts as long as the attempt.
type remoteVhost struct {
	at        uri
	cluster   string
	isPolylog bool
	isClosed  atomic.Bool
	anchor    *amqpclient.Channel // an unused channel, which no error can close, so that the connection stays open

	mu     sync.Mutex
	asking *amqpclient.Channel // channel for topology requests; nil until it is needed, and after an error
}

func (a *attempt) reachRemote(ctx context.Context, u uri) (*remoteVhost, error) {
	s := &remoteVhost{at: u}
	lose := a.fail
	if a.opening.isUnderWay {
		lose = a.loseTarget
	}
	d := amqpclient.Dialer{
		Connect: func(ctx context.Context) (net.Conn, error) { return a.runner.dial(ctx, u) },
		Check: func(server message.Table) error {
			s.cluster, s.isPolylog = textIn(server, "cluster_name"), hasField(server, "polylog_version")
			if s.isPolylog && !hasField(server, queueinfo.Property) {
				return errors.New("the remote Polylog is too old for a link; upgrade it to 0.10.0 or later")
			}
			return nil
		},
		Name: "Polylog link " + a.Name, User: u.user, Password: u.password, IsExternal: u.isExternal, Heartbeat: u.heartbeat, Bytes: a.share(),
	}
	if u.user == "" {
		d.User, d.Password = "guest", "guest"
	}
	dialing, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	var err error
	if s.anchor, err = d.Open(dialing, u.vhost); errtype.Is[unlistedError](err) {
		return nil, err
	} else if err != nil {
		return nil, s.explain(err)
	}
	a.helpers.Go(func() {
		select {
		case <-s.anchor.Ended():
			if !s.isClosed.Load() {
				lose(s.explain(s.anchor.Err()))
			}
		case <-a.grace.Done():
			s.anchor.Abort()
		}
	})
	a.closers = append(a.closers, func() {
		s.isClosed.Store(true)
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.asking != nil {
			s.asking.Drop()
		}
		s.anchor.Quit()
	})
	return s, nil
}

func (s *remoteVhost) explain(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", s.at.shown, err)
}

func (s *remoteVhost) uri() uri            { return s.at }
func (s *remoteVhost) isLocal() bool       { return false }
func (s *remoteVhost) clusterName() string { return s.cluster }

// ask sends a request about the topology, and waits for its answer.
func ask[M wire.Method](s *remoteVhost, request wire.Method) (answer M, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.asking == nil {
		if s.asking, err = s.anchor.Sibling(); err != nil {
			return answer, s.explain(err)
		}
	}
	if answer, err = amqpclient.Call[M](s.asking, request); err != nil {
		s.asking.Drop()
		s.asking = nil
	}
	return answer, s.explain(err)
}

// codeOf returns the code with which the remote has closed a channel, or 0.
func codeOf(err error) wire.Code {
	if e, is := errors.AsType[*amqpclient.CloseError](err); is && e.Scope == amqpclient.OfChannel {
		return e.Code
	}
	return 0
}

// exists interprets the response to a passive declaration. A user who may not inspect an object may
// still be allowed to publish to it.
func exists[M any](_ M, err error) (bool, error) {
	switch codeOf(err) {
	case wire.NotFound:
		return false, nil
	case wire.AccessRefused, wire.ResourceLocked:
		return true, nil
	}
	return err == nil, err
}

func second[M any](_ M, err error) error { return err }

func (s *remoteVhost) hasQueue(_ context.Context, name string) (bool, error) {
	return exists(ask[*wire.QueueDeclareOk](s, &wire.QueueDeclare{Queue: []byte(name), Passive: true}))
}

func (s *remoteVhost) declareQueue(_ context.Context, d queue.Declaration) error {
	return second(ask[*wire.QueueDeclareOk](s, &wire.QueueDeclare{
		Queue: []byte(d.Name), Durable: d.Durable, AutoDelete: d.AutoDelete, Arguments: d.Arguments.Bytes(),
	}))
}

func (s *remoteVhost) deleteQueue(_ context.Context, name string, ifIdle bool) error {
	return second(ask[*wire.QueueDeleteOk](s, &wire.QueueDelete{Queue: []byte(name), IfUnused: ifIdle, IfEmpty: ifIdle}))
}

func (s *remoteVhost) hasReady(name string) bool {
	ok, err := ask[*wire.QueueDeclareOk](s, &wire.QueueDeclare{Queue: []byte(name), Passive: true})
	return err == nil && ok.MessageCount > 0
}

func (s *remoteVhost) hasExchange(_ context.Context, name string) (bool, error) {
	return exists(ask[*wire.ExchangeDeclareOk](s, &wire.ExchangeDeclare{Exchange: []byte(name), Type: []byte(exchange.Direct), Passive: true}))
}

func (s *remoteVhost) declareExchange(_ context.Context, d exchange.Declaration) error {
	return second(ask[*wire.ExchangeDeclareOk](s, &wire.ExchangeDeclare{
		Exchange: []byte(d.Name), Type: []byte(d.Type), Durable: d.Durable, AutoDelete: d.AutoDelete, Internal: d.Internal, Arguments: d.Arguments.Bytes(),
	}))
}

func (s *remoteVhost) deleteExchange(_ context.Context, name string) error {
	return second(ask[*wire.ExchangeDeleteOk](s, &wire.ExchangeDelete{Exchange: []byte(name)}))
}

func (s *remoteVhost) bind(_ context.Context, b exchange.Binding) error {
	to, from, key := []byte(b.Destination), []byte(b.Source), []byte(b.Key)
	if b.ToExchange {
		return second(ask[*wire.ExchangeBindOk](s, &wire.ExchangeBind{Destination: to, Source: from, RoutingKey: key, Arguments: b.Arguments.Bytes()}))
	}
	return second(ask[*wire.QueueBindOk](s, &wire.QueueBind{Queue: to, Exchange: from, RoutingKey: key, Arguments: b.Arguments.Bytes()}))
}

func (s *remoteVhost) unbind(_ context.Context, b exchange.Binding) error {
	to, from, key := []byte(b.Destination), []byte(b.Source), []byte(b.Key)
	if b.ToExchange {
		return second(ask[*wire.ExchangeUnbindOk](s, &wire.ExchangeUnbind{Destination: to, Source: from, RoutingKey: key, Arguments: b.Arguments.Bytes()}))
	}
	return second(ask[*wire.QueueUnbindOk](s, &wire.QueueUnbind{Queue: to, Exchange: from, RoutingKey: key, Arguments: b.Arguments.Bytes()}))
}

func hasField(t message.Table, name string) bool {
	_, has := t.Get(name)
	return has
}
