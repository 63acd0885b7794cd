package management

import (
	"cmp"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
)

func describeExchange(d exchange.Declaration) object {
	return object{
		"name": d.Name, "vhost": d.Namespace, "type": string(d.Type), "durable": d.Durable,
		"auto_delete": d.AutoDelete, "internal": d.Internal, "arguments": describeTable(d.Arguments),
	}
}

// exchangesOf returns the exchanges that the principals may see in their vhosts.
func (c *call) exchangesOf(vhosts ...*access.Principal) (all []exchange.Declaration) {
	for _, p := range vhosts {
		all = append(all, slices.DeleteFunc(c.Router.Exchanges(p.Vhost()), func(d exchange.Declaration) bool {
			return !p.May(access.Describe, access.Exchange(d.Name))
		})...)
	}
	return all
}

func (c *call) listExchanges() (any, error) {
	var l list
	for _, d := range c.exchangesOf(c.visible()...) {
		l = append(l, item{d.Namespace, d.Name, func() (object, error) { return c.describeLiveExchange(d), nil }})
	}
	all := l.indexed()
	all.prepare = func(rows []row) { c.fetchReadings(true, rows) }
	return all, nil
}

// describeLiveExchange adds what an export leaves out.
func (c *call) describeLiveExchange(d exchange.Declaration) object {
	o := addPolicies(describeExchange(d), c.Router.AppliedTo(d.Namespace, d.Name))
	o["message_stats"] = c.exchangeStats(place{d.Namespace, d.Name})
	return o
}

// findExchange returns the exchange that a wildcard of the path names.
func (c *call) findExchange(wildcard string) (exchange.Declaration, error) {
	d, err := c.Router.Exchange(c.vhost, c.exchangeName(wildcard))
	if isGone(err) {
		err = errNotFound
	}
	return d, err
}

func (c *call) getExchange() (any, error) {
	d, err := c.findExchange("exchange")
	if err != nil {
		return nil, err
	}
	c.fetchReadings(true, []row{{Vhost: d.Namespace, Name: d.Name}})
	return c.describeLiveExchange(d), nil
}

func readExchange(vhost, name string, f *fields) (exchange.Declaration, error) {
	d := exchange.Declaration{
		Namespace: vhost, Name: name, Type: cmp.Or(exchange.Type(f.text("type")), exchange.Direct),
		Durable: f.flag("durable", false), AutoDelete: f.flag("auto_delete", false), Internal: f.flag("internal", false),
		Arguments: f.table("arguments"),
	}
	return d, f.err
}

func (c *call) putExchange() (any, error) {
	f, err := c.fields()
	if err != nil {
		return nil, err
	}
	d, err := readExchange(c.vhost, c.exchangeName("exchange"), f)
	if err == nil {
		err = c.Router.AllowDeclare(c.principal, d, false)
	}
	if err != nil {
		return nil, err
	}
	_, absent := c.findExchange("exchange")
	if err = c.Router.Declare(c.ctx, d); err == nil && absent != nil {
		c.logChange("declared the exchange", d.Name)
	}
	return stored(absent != nil), err
}

func (c *call) deleteExchange() (any, error) {
	d, err := c.findExchange("exchange")
	if err != nil {
		return nil, err
	}
	if err = c.Router.Delete(c.ctx, c.vhost, d.Name, c.query.Get("if-unused") == "true"); err == nil {
		c.logChange("deleted the exchange", d.Name)
	}
	return noContent, err
}
