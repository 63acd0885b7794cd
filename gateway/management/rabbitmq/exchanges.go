package rabbitmq

import (
	"github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
)

func (c *call) listExchanges() (any, error) {
	var l api.List
	for _, d := range c.ExchangesOf(c.Visible()...) {
		l = append(l, api.Item{Vhost: d.Namespace, Name: d.Name, Describe: func() (object, error) { return c.describeLiveExchange(d), nil }})
	}
	all := l.Indexed()
	all.Prepare = func(rows []api.Row) { c.FetchReadings(true, rows) }
	return all, nil
}

// describeLiveExchange describes an exchange, including the fields that an export omits.
func (c *call) describeLiveExchange(d exchange.Declaration) object {
	o := addPolicies(definitions.DescribeExchange(d), c.Router.AppliedTo(d.Namespace, d.Name))
	o["message_stats"] = c.ExchangeStats(stats.Place{Vhost: d.Namespace, Name: d.Name})
	return o
}

func (c *call) findExchange(wildcard string) (exchange.Declaration, error) {
	d, err := c.Router.Exchange(c.Vhost, c.ExchangeName(wildcard))
	if api.IsGone(err) {
		err = api.ErrNotFound
	}
	return d, err
}

func (c *call) getExchange() (any, error) {
	d, err := c.findExchange("exchange")
	if err != nil {
		return nil, err
	}
	c.FetchReadings(true, []api.Row{{Vhost: d.Namespace, Name: d.Name}})
	return c.describeLiveExchange(d), nil
}

func (c *call) putExchange(f *api.Fields) (any, error) {
	d, err := definitions.ReadExchange(c.Vhost, c.ExchangeName("exchange"), f)
	if err == nil {
		err = c.Router.AllowDeclare(c.Principal, d, false)
	}
	if err != nil {
		return nil, err
	}
	_, absent := c.findExchange("exchange")
	if err = c.Router.Declare(c.Ctx, d); err == nil && absent != nil {
		c.LogChange("declared the exchange", d.Name)
	}
	return api.Stored(absent != nil), err
}

func (c *call) deleteExchange() (any, error) {
	d, err := c.findExchange("exchange")
	if err != nil {
		return nil, err
	}
	err = c.Router.Delete(c.Ctx, c.Vhost, d.Name, c.Query.Get("if-unused") == "true")
	return c.Done(err, "deleted the exchange", d.Name)
}
