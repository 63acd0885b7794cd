package rabbitmq

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// defaultBinding returns the implicit binding from the default exchange to a queue.
func defaultBinding(t *topic.Topic) exchange.Binding {
	return exchange.Binding{Namespace: t.Namespace, Destination: t.Name, Key: t.Name}
}

// candidates returns a vhost's bindings, or only those of the path's source or destination.
func (c *call) candidates(p *access.Principal) ([]exchange.Binding, error) {
	if _, named := c.Path["queue"]; named {
		t, err := c.FindQueue()
		if err != nil {
			return nil, err
		}
		return append([]exchange.Binding{defaultBinding(t)}, c.Router.BindingsTo(t)...), nil
	}
	if source := c.ExchangeName("exchange"); source != "" {
		return c.Router.BindingsFrom(c.Vhost, source), nil
	}
	if _, named := c.Path["destination"]; named { // the default exchange has no binding to an exchange
		return c.Router.Bindings(p.Vhost()), nil
	}
	queues, err := c.QueuesOf(p)
	all := make([]exchange.Binding, 0, len(queues))
	for _, t := range queues {
		all = append(all, defaultBinding(t))
	}
	return append(all, c.Router.Bindings(p.Vhost())...), err
}

// bindings returns the bindings that match the path's source and destination, if the caller may see
// both ends.
func (c *call) bindings() (all []exchange.Binding, err error) {
	_, hasSource := c.Path["exchange"]
	_, hasDestination := c.Path["destination"]
	for wildcard, named := range map[string]bool{"exchange": hasSource, "destination": hasDestination} {
		if _, err := c.findExchange(wildcard); named && err != nil {
			return nil, err
		}
	}
	source, destination := c.ExchangeName("exchange"), c.ExchangeName("destination")
	for _, p := range c.Visible() {
		some, err := c.candidates(p)
		if err != nil {
			return nil, err
		}
		seesAll := p.IsUnrestricted()
		all = append(all, slices.DeleteFunc(some, func(b exchange.Binding) bool {
			return hasSource && b.Source != source || hasDestination && (!b.ToExchange || b.Destination != destination) ||
				!seesAll && !c.SeesEnds(p, b)
		})...)
	}
	return all, nil
}

func (c *call) listBindings() (any, error) {
	all, err := c.bindings()
	return api.Indexed{
		Count: len(all), Name: func(i int) (string, string) { return all[i].Namespace, all[i].Source },
		Describe: func(i int) (object, error) { return definitions.DescribeBinding(all[i]), nil },
	}, err
}

func (c *call) findBinding() (b exchange.Binding, err error) {
	all, err := c.bindings()
	if err != nil {
		return b, err
	}
	i := slices.IndexFunc(all, func(b exchange.Binding) bool { return definitions.HasKey(b, c.Path["key"]) })
	if i < 0 {
		return b, api.ErrNotFound
	}
	return all[i], nil
}

func (c *call) getBinding() (any, error) {
	b, err := c.findBinding()
	return definitions.DescribeBinding(b), err
}

// allowBinding checks the topic permission for a binding's key. It rejects an exclusive queue, as
// AMQP does for other connections.
func (c *call) allowBinding(b exchange.Binding) error {
	if !b.ToExchange {
		if _, err := c.Queues.Find(c.Vhost, b.Destination, ""); err != nil {
			return err
		}
	}
	return c.Router.AllowBinding(c.Ctx, c.Principal, b)
}

func (c *call) postBinding(f *api.Fields) (any, error) {
	b := exchange.Binding{
		Namespace: c.Vhost, Source: c.ExchangeName("exchange"), Destination: c.Path["queue"],
		Key: f.Text("routing_key"), Arguments: f.Table("arguments"),
	}
	if b.ToExchange = b.Destination == ""; b.ToExchange {
		b.Destination = c.ExchangeName("destination")
	}
	if f.Err != nil {
		return nil, f.Err
	}
	if err := c.allowBinding(b); err != nil {
		return nil, err
	}
	err := c.Router.Bind(c.Ctx, b)
	if err == nil {
		c.LogChange("added a binding to", b.Destination)
	}
	return api.Reply{Status: http.StatusCreated, Location: url.PathEscape(b.Destination) + "/" + escapeAgain.Replace(definitions.PropertiesKey(b))}, err
}

// escapeAgain escapes a properties key so that it decodes alike in a path and a form value.
var escapeAgain = strings.NewReplacer("%", "%25", "+", "%2B")

func (c *call) deleteBinding() (any, error) {
	b, err := c.findBinding()
	if err == nil {
		err = c.allowBinding(b)
	}
	if err != nil {
		return nil, err
	}
	err = c.Router.Unbind(c.Ctx, b)
	return c.Done(err, "removed a binding to", b.Destination)
}
