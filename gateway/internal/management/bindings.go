package management

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// argumentsHash tells the bindings of two ends and one key apart. It is empty without arguments.
func argumentsHash(b exchange.Binding) string {
	if b.Arguments.IsEmpty() {
		return ""
	}
	text, _ := json.Marshal(b.Arguments.Describe()) // the fields are JSON already, and get sorted
	sum := sha256.Sum256(text)
	return base64.RawURLEncoding.EncodeToString(sum[:9])
}

// propertiesKey names a binding in a path, as RabbitMQ does.
func propertiesKey(b exchange.Binding) string {
	key, hash := strings.ReplaceAll(url.QueryEscape(b.Key), "~", "%7E"), argumentsHash(b)
	if key == "" || hash != "" {
		key += "~" + hash
	}
	return key
}

// hasKey decodes before it compares, because clients send a.# as well as a.%23.
func hasKey(b exchange.Binding, propertiesKey string) bool {
	escaped, hash, _ := strings.Cut(propertiesKey, "~")
	key, err := url.QueryUnescape(escaped)
	return err == nil && key == b.Key && hash == argumentsHash(b)
}

func bindingDefinition(b exchange.Binding) object {
	kind := "queue"
	if b.ToExchange {
		kind = "exchange"
	}
	return object{
		"vhost": b.Namespace, "source": b.Source, "destination": b.Destination, "destination_type": kind,
		"routing_key": b.Key, "arguments": describeTable(b.Arguments),
	}
}

func describeBinding(b exchange.Binding) object {
	o := bindingDefinition(b)
	o["properties_key"] = propertiesKey(b)
	return o
}

// defaultBinding is the one that every queue has to the default exchange.
func defaultBinding(t *topic.Topic) exchange.Binding {
	return exchange.Binding{Namespace: t.Namespace, Destination: t.Name, Key: t.Name}
}

// candidates returns a vhost's bindings, or only those at one of the ends that the path names.
func (c *call) candidates(p *access.Principal) ([]exchange.Binding, error) {
	if _, named := c.path["queue"]; named {
		t, err := c.findQueue()
		if err != nil {
			return nil, err
		}
		return append([]exchange.Binding{defaultBinding(t)}, c.Router.BindingsTo(t)...), nil
	}
	if source := c.exchangeName("exchange"); source != "" {
		return c.Router.BindingsFrom(c.vhost, source), nil
	}
	if _, named := c.path["destination"]; named { // the default exchange has no binding to an exchange
		return c.Router.Bindings(p.Vhost()), nil
	}
	queues, err := c.queuesOf(p)
	all := make([]exchange.Binding, 0, len(queues))
	for _, t := range queues {
		all = append(all, defaultBinding(t))
	}
	return append(all, c.Router.Bindings(p.Vhost())...), err
}

// bindings returns the bindings that have the ends of the path, and whose ends the caller may see.
func (c *call) bindings() (all []exchange.Binding, err error) {
	_, hasSource := c.path["exchange"]
	_, hasDestination := c.path["destination"]
	for wildcard, named := range map[string]bool{"exchange": hasSource, "destination": hasDestination} {
		if _, err := c.findExchange(wildcard); named && err != nil {
			return nil, err
		}
	}
	source, destination := c.exchangeName("exchange"), c.exchangeName("destination")
	for _, p := range c.visible() {
		some, err := c.candidates(p)
		if err != nil {
			return nil, err
		}
		seesAll := p.IsUnrestricted()
		all = append(all, slices.DeleteFunc(some, func(b exchange.Binding) bool {
			return hasSource && b.Source != source || hasDestination && (!b.ToExchange || b.Destination != destination) ||
				!seesAll && !c.seesEnds(p, b)
		})...)
	}
	return all, nil
}

func (c *call) seesEnds(p *access.Principal, b exchange.Binding) bool {
	destination := access.Exchange(b.Destination)
	if !b.ToExchange {
		destination = access.FindQueue(c.Topics, b.Namespace, b.Destination)
	}
	return p.May(access.Describe, access.Exchange(b.Source)) && p.May(access.Describe, destination)
}

func (c *call) listBindings() (any, error) {
	all, err := c.bindings()
	return indexed{
		count: len(all), name: func(i int) (string, string) { return all[i].Namespace, all[i].Source },
		describe: func(i int) (object, error) { return describeBinding(all[i]), nil },
	}, err
}

func (c *call) findBinding() (b exchange.Binding, err error) {
	all, err := c.bindings()
	if err != nil {
		return b, err
	}
	i := slices.IndexFunc(all, func(b exchange.Binding) bool { return hasKey(b, c.path["key"]) })
	if i < 0 {
		return b, errNotFound
	}
	return all[i], nil
}

func (c *call) getBinding() (any, error) {
	b, err := c.findBinding()
	return describeBinding(b), err
}

// allowBinding checks the key rule. It refuses an exclusive queue, as AMQP does for other connections.
func (c *call) allowBinding(b exchange.Binding) error {
	if !b.ToExchange {
		if _, err := c.Queues.Find(c.vhost, b.Destination, ""); err != nil {
			return err
		}
	}
	return c.Router.AllowBinding(c.ctx, c.principal, b)
}

func (c *call) postBinding() (any, error) {
	f, err := c.fields()
	if err != nil {
		return nil, err
	}
	b := exchange.Binding{
		Namespace: c.vhost, Source: c.exchangeName("exchange"), Destination: c.path["queue"],
		Key: f.text("routing_key"), Arguments: f.table("arguments"),
	}
	if b.ToExchange = b.Destination == ""; b.ToExchange {
		b.Destination = c.exchangeName("destination")
	}
	if f.err != nil {
		return nil, f.err
	}
	if err := c.allowBinding(b); err != nil {
		return nil, err
	}
	if err = c.Router.Bind(c.ctx, b); err == nil {
		c.logChange("added a binding to", b.Destination)
	}
	return reply{status: http.StatusCreated, location: url.PathEscape(b.Destination) + "/" + escapeAgain.Replace(propertiesKey(b))}, err
}

// escapeAgain escapes a properties key so that it reads the same as a path and as a form's value.
var escapeAgain = strings.NewReplacer("%", "%25", "+", "%2B")

func (c *call) deleteBinding() (any, error) {
	b, err := c.findBinding()
	if err == nil {
		err = c.allowBinding(b)
	}
	if err != nil {
		return nil, err
	}
	if err = c.Router.Unbind(c.ctx, b); err == nil {
		c.logChange("removed a binding to", b.Destination)
	}
	return noContent, err
}
