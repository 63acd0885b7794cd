package links

import (
	"context"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// local is a vhost of this broker, with the permissions of a link's creator.
type local struct {
	*api.Broker
	at        uri
	principal *access.Principal
	cluster   string
}

func (s *local) uri() uri            { return s.at }
func (s *local) isLocal() bool       { return true }
func (s *local) clusterName() string { return s.cluster }

func (s *local) hasQueue(ctx context.Context, name string) (bool, error) {
	if err := s.Queues.Allow(s.principal, access.Describe, name); err != nil {
		return false, err
	}
	_, err := s.Topics.FindQueue(s.at.vhost, name)
	if errtype.Is[*topic.UnknownError](err) {
		return false, nil
	}
	return err == nil, err
}

func (s *local) declareQueue(ctx context.Context, d queue.Declaration) error {
	d.Namespace = s.at.vhost
	if err := s.Queues.AllowDeclare(s.principal, &d); err != nil {
		return err
	}
	_, err := s.Queues.Declare(ctx, d)
	return err
}

func (s *local) deleteQueue(ctx context.Context, name string, ifIdle bool) error {
	if err := s.Queues.Allow(s.principal, access.Delete, name); err != nil {
		return err
	}
	_, err := s.Queues.Delete(ctx, s.at.vhost, name, "", ifIdle, ifIdle)
	return err
}

func (s *local) hasReady(name string) bool {
	q, err := s.Queues.Find(s.at.vhost, name, "")
	if err != nil {
		return false
	}
	n, err := q.Ready()
	return err == nil && n > 0
}

func (s *local) hasExchange(ctx context.Context, name string) (bool, error) {
	if err := s.principal.Allow(access.Describe, access.Exchange(name)); err != nil {
		return false, err
	}
	err := s.Router.Check(ctx, s.at.vhost, name)
	if errtype.Is[*exchange.UnknownError](err) {
		return false, nil
	}
	return err == nil, err
}

func (s *local) declareExchange(ctx context.Context, d exchange.Declaration) error {
	d.Namespace = s.at.vhost
	if err := s.Router.AllowDeclare(s.principal, d, false); err != nil {
		return err
	}
	return s.Router.Declare(ctx, d)
}

func (s *local) deleteExchange(ctx context.Context, name string) error {
	if err := s.principal.Allow(access.Delete, access.Exchange(name)); err != nil {
		return err
	}
	if err := s.Router.Delete(ctx, s.at.vhost, name, false); !api.IsGone(err) {
		return err
	}
	return nil
}

func (s *local) bind(ctx context.Context, b exchange.Binding) error {
	b.Namespace = s.at.vhost
	if err := s.Router.AllowBinding(ctx, s.principal, b); err != nil {
		return err
	}
	return s.Router.Bind(ctx, b)
}

func (s *local) unbind(ctx context.Context, b exchange.Binding) error {
	b.Namespace = s.at.vhost
	if err := s.Router.AllowBinding(ctx, s.principal, b); err != nil {
		return err
	}
	return s.Router.Unbind(ctx, b)
}
