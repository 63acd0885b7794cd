package definitions

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const argQueueType = "x-queue-type"

// second discards the first result of a call.
func second[T any](_ T, err error) error { return err }

func (im *importing) readVhost(f *api.Fields) (func() error, error) {
	v, err := ReadVhost(im.Call, f.Required("name"), f)
	_, exists := im.findVhost(v.Name)
	im.countIf(!exists, "vhosts")
	im.vhosts[v.Name] = v
	return im.withLimits(LimitsOfVhost(v.Name), f, func() error { return second(SetVhost(im.Call, v)) }, cmp.Or(err, v.Check()))
}

func (im *importing) readUser(f *api.Fields) (func() error, error) {
	u, err := ReadUser(f.Required("name"), f)
	known, exists := im.Table.User(u.Name)
	if known.Fixed {
		im.warn("the user %.255q was NOT changed: it is defined in the broker's settings", u.Name)
		return im.withLimits(LimitsOfUser(u.Name), f, nil, err)
	}
	im.countIf(!exists && !im.users[u.Name], "users")
	im.users[u.Name] = true
	u.keepsSCRAM = f.Text("password") == "" && f.Text("password_hash") == ""
	err = cmp.Or(err, (&access.User{Name: u.Name, Tags: u.Tags}).Check())
	return im.withLimits(LimitsOfUser(u.Name), f, im.onTable(func(t *access.Table) error { return second(SetUser(im.Call, t, u, false)) }), err)
}

func (im *importing) readPermission(f *api.Fields) (func() error, error) {
	u := im.userOf(f)
	p, err := ReadPermission(u.Name, im.vhostOf(f), f)
	if err = cmp.Or(err, p.Check()); err == nil && u.Fixed {
		if !slices.Contains(im.Table.Permissions(p.User, p.Vhost), p) {
			im.warn("the permission of %.255q in vhost %.255q was NOT applied: the user is defined in the broker's settings", p.User, p.Vhost)
		}
		return nil, nil
	}
	return im.onTable(func(t *access.Table) error { return second(t.SetPermission(im.Ctx, im.By(), p)) }), err
}

func (im *importing) readTopicPermission(f *api.Fields) (func() error, error) {
	p, err := ReadTopicPermission(im.userOf(f).Name, im.vhostOf(f), f)
	return im.onTable(func(t *access.Table) error { return second(t.SetTopicPermission(im.Ctx, im.By(), p)) }), cmp.Or(err, p.Check())
}

// defaultToDurable makes an entry durable by default, as in RabbitMQ's files. RabbitMQ's routes
// have a different default.
func defaultToDurable(f *api.Fields) { f.Values["durable"] = f.Flag("durable", true) }

func (im *importing) readExchange(f *api.Fields) (func() error, error) {
	defaultToDurable(f)
	d, err := ReadExchange(im.vhostOf(f), f.Required("name"), f)
	if err != nil || d.Name == "" || strings.HasPrefix(d.Name, reservedPrefix) {
		return nil, err
	}
	if err := d.Check(); err != nil {
		return nil, err
	}
	key := named{d.Namespace, d.Name}
	if _, err := im.findExchangeIn(key); err == nil {
		return nil, nil // the existing object is not changed
	}
	im.exchanges[key] = d
	im.created["exchanges"]++
	return func() error { return im.Router.Declare(im.Ctx, d) }, nil
}

// findExchangeIn returns an exchange that exists, or that the file defines.
func (im *importing) findExchangeIn(key named) (exchange.Declaration, error) {
	if d, ok := im.exchanges[key]; ok {
		return d, nil
	}
	return im.Router.Exchange(key.vhost, key.name)
}

// normalizeQueue converts an entry to the form of a declaration, and returns the queue's type. It
// fills in the vhost's default type, so that the check sees the queue as it will be created.
func normalizeQueue(f *api.Fields, defaultType string) (kind string) {
	arguments := f.Object("arguments")
	if arguments == nil {
		arguments = object{}
	}
	readNumbers(arguments, queue.IsNumberArgument)
	for name, text := range arguments {
		if (text == "true" || text == "false") && queue.IsFlagArgument(name) {
			arguments[name] = text == "true"
		}
	}
	// rabbitmqctl writes the type outside the arguments, in some releases as an Erlang module name.
	kind = queueTypeOf(f.Text("type"))
	if kind == "" && f.Flag("durable", false) && !f.Flag("auto_delete", false) {
		kind = defaultType
	}
	if named := arguments[argQueueType]; named == nil || named == "undefined" { // RabbitMQ 3.13 may export "undefined"
		delete(arguments, argQueueType)
		if kind != "" {
			arguments[argQueueType] = kind
		}
	}
	f.Values["arguments"] = arguments
	kind, _ = arguments[argQueueType].(string)
	return kind
}

// belongsToClient reports whether RabbitMQ created a queue for a connection or an MQTT session.
// Nothing would ever consume from it here.
func belongsToClient(name string) bool {
	return strings.HasPrefix(name, reservedPrefix) || strings.HasPrefix(name, "mqtt-subscription-")
}

func (im *importing) readQueue(f *api.Fields) (func() error, error) {
	vhost, _ := im.findVhost(im.vhostOf(f))
	defaultToDurable(f)
	kind := normalizeQueue(f, vhost.DefaultQueueType)
	d, err := ReadQueue(vhost.Name, f.Required("name"), f)
	if err != nil {
		return nil, err
	}
	key := named{d.Namespace, d.Name}
	isRepeated := im.queues[key]
	if im.queues[key] = !belongsToClient(d.Name); !im.queues[key] {
		im.warn("the queue %.255q of vhost %.255q was NOT created: it belongs to a connection or an MQTT session", d.Name, d.Namespace)
		return nil, nil
	}
	if t, err := im.Topics.Find(d.Namespace, d.Name); err == nil && t.IsReadOnly() || d.Name == topic.UndeliveredName {
		im.queues[key] = false
		if im.leaves != nil {
			return nil, &queue.InternalError{Name: d.Name}
		}
		im.warn("the queue %.255q of vhost %.255q was NOT created: the name is the broker's own", d.Name, d.Namespace)
		return nil, nil
	}
	if d, err = im.checkQueue(d, f); err != nil {
		return nil, err
	}
	if t, err := im.Topics.Find(d.Namespace, d.Name); isRepeated || err == nil && t.Implicit == topic.Explicit {
		if !isRepeated && kind == "stream" && !t.IsDeclared() {
			return func() error { return im.declareAsStream(key) }, nil
		}
		return nil, nil // the existing object is not changed
	}
	d.WasKafkaTopic = im.queueSettings[key].WasKafkaTopic
	im.newQueues[d.Namespace]++
	im.created["queues"]++
	if kind == "quorum" {
		im.noteQuorumQueue(d)
	}
	return func() error {
		// A client may have created a topic of this name that cannot become the queue.
		_, err := im.Queues.Declare(im.Ctx, d)
		if e, has := im.queueSettings[key]; has && err == nil {
			return im.configureQueue(d, e)
		} else if errtype.Is[*queue.InequivalentError](err) {
			return nil
		}
		return err
	}, nil
}

// uncheckedArguments matches the arguments that Polylog reads but RabbitMQ does not check.
var uncheckedArguments = regexp.MustCompile(`^x-(consumer-timeout|delivery-limit|message-deduplication|cache-(ttl|size)|partitions)$`)

// checkQueue checks a declaration. It removes the arguments whose invalid values RabbitMQ ignores.
func (im *importing) checkQueue(d queue.Declaration, f *api.Fields) (queue.Declaration, error) {
	for {
		err := im.Queues.Check(d)
		wrong, is := errors.AsType[*queue.ArgumentError](err)
		if !is || errors.Is(err, errors.ErrUnsupported) || f.Object("arguments")[wrong.Argument] == nil {
			return d, err
		}
		// In a file that a person wrote, an invalid topic setting is a mistake that could lose records.
		if _, isSetting := topic.SettingOfArgument(wrong.Argument); !uncheckedArguments.MatchString(wrong.Argument) && (!isSetting || im.screen.Release == "") {
			return d, err
		}
		im.warn("%s was imported WITHOUT its %s: %s", titleOf("queues", f), wrong.Argument, wrong.Reason)
		delete(f.Object("arguments"), wrong.Argument)
		d.Arguments = f.Table("arguments")
	}
}

func bindingOf(vhost string, f *api.Fields) exchange.Binding {
	kind := f.Required("destination_type")
	if kind != "queue" && kind != "exchange" {
		f.Refuse("destination_type", "must be queue or exchange")
	}
	return exchange.Binding{
		Namespace: vhost, Source: f.Required("source"), Destination: f.Required("destination"),
		ToExchange: kind == "exchange", Key: f.Text("routing_key"), Arguments: f.Table("arguments"),
	}
}

func (im *importing) readBinding(f *api.Fields) (func() error, error) {
	b := bindingOf(im.vhostOf(f), f)
	destination := named{b.Namespace, b.Destination}
	isCreated, inFile := im.queues[destination]
	if f.Err != nil || b.Source == "" || !b.ToExchange && inFile && !isCreated {
		return nil, f.Err
	}
	if im.leftExchanges[named{b.Namespace, b.Source}] || b.ToExchange && im.leftExchanges[destination] {
		return nil, nil
	}
	source, err := im.findExchangeIn(named{b.Namespace, b.Source})
	if api.IsGone(err) && strings.HasPrefix(b.Source, reservedPrefix) {
		im.warn("the binding from %.255q to %.255q was NOT created: the broker has no such exchange", b.Source, b.Destination)
		return nil, nil
	}
	if err == nil && b.ToExchange {
		_, err = im.findExchangeIn(destination)
	} else if err == nil && !inFile && !im.topics[destination] {
		_, err = im.Queues.Find(b.Namespace, b.Destination, "")
	}
	if err == nil {
		err = b.CheckFrom(source)
	}
	im.countIf(err == nil && im.wantsCounts() && im.addBinding(b), "bindings")
	return func() error { return im.Router.Bind(im.Ctx, b) }, err
}

// addBinding reports whether a binding neither exists nor was earlier in the file.
func (im *importing) addBinding(b exchange.Binding) (isNew bool) {
	idOf := func(b exchange.Binding) string {
		return fmt.Sprint(b.ToExchange, " ", PropertiesKey(b), " ", b.Destination)
	}
	known := namesIn(im.bindings, named{b.Namespace, b.Source}, idOf, func() []exchange.Binding { return im.Router.BindingsFrom(b.Namespace, b.Source) })
	isNew, known[idOf(b)] = !known[idOf(b)], true
	return isNew
}
