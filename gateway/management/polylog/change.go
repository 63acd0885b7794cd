package polylog

import (
	"cmp"
	"math"
	"net/http"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/management/preview"
	"github.com/polylog-broker/polylog/gateway/migration/importstate"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

type pair struct{ name, value string }

// pairs reads a repeated parameter whose values are NAME=VALUE.
func pairs(p *httpcall.Parameters, parameter string) (all []pair) {
	for _, text := range p.List(parameter) {
		name, value, ok := strings.Cut(text, "=")
		if !ok || name == "" {
			p.Refuse(parameter, "must be NAME=VALUE, not '"+text+"'")
		}
		if slices.ContainsFunc(all, func(earlier pair) bool { return earlier.name == name }) {
			p.Refuse(parameter, "names '"+name+"' twice")
		}
		all = append(all, pair{name, value})
	}
	return all
}

func create(p *httpcall.Parameters) action {
	// Create the same topic as Kafka's CreateTopics would.
	spec := topic.Spec{
		Partitions: int(p.Number("partitions", 1, topic.PartitionsMax, 1)),
		AckPolicy:  topic.Retain, Durable: true, Config: map[string]string{},
	}
	for _, s := range pairs(p, "setting") {
		spec.Config[s.name] = s.value
	}
	return func(c *call) (any, error) {
		spec.Namespace, spec.Name, spec.Pairable = c.Vhost, c.Path["topic"], true
		if err := topic.CheckAMQPName(spec.Name); err != nil {
			return nil, err
		}
		if err := c.Principal.AllowCreate(c.Topics, &spec); err != nil {
			return nil, err
		}
		t, err := c.Topics.Create(c.Ctx, spec)
		if err != nil {
			return nil, err
		}
		s := c.summarizeWarning(t)
		s.Warnings = append(s.Warnings, c.captureWarnings(t)...)
		if importstate.SelectedTopics(c.Store, c.Vhost)(topic.KafkaName(t.Name)) {
			s.Warnings = append(s.Warnings, "the vhost is being migrated from Kafka, whose consumers will NOT get this topic's records; "+
				"if they need them, delete the topic, and create it in Kafka")
		}
		return s, nil
	}
}

func set(p *httpcall.Parameters) topicAction {
	var changes []topic.Change
	for _, s := range pairs(p, "setting") {
		changes = append(changes, topic.Change{Op: topic.Set, Name: s.name, Value: s.value})
	}
	for _, name := range p.List("reset") {
		changes = append(changes, topic.Change{Op: topic.Reset, Name: name})
	}
	partitions := int(p.Number("partitions", 1, math.MaxInt32, 0))
	if len(changes) == 0 && partitions == 0 {
		p.Refuse("setting", "is required unless 'reset' or 'partitions' is given")
	}
	return func(c *call, t *topic.Topic) (any, error) {
		if len(changes) > 0 {
			if err := c.Principal.Allow(access.AlterConfigs, access.Topic(t)); err != nil {
				return nil, err
			}
		}
		err := cmp.Or(checkChangeable(t), c.Principal.AllowChanges(c.Topics, t, changes))
		// The current partition count is not an error, so that a script can be run again.
		grows := partitions != 0 && partitions != len(t.Shards)
		if err == nil && grows {
			err = c.Principal.Allow(access.Alter, access.Topic(t))
		}
		if err == nil && grows {
			err = cmp.Or(c.Topics.CheckGrowth(t, partitions), c.Topics.CheckQuotas(t, partitions))
		}
		var altered *topic.Topic
		var effects []api.Effect
		if err == nil {
			altered, err = c.Topics.Preview(t, changes)
		}
		if err == nil {
			effects, err = c.Confirm(preview.Settings(c.Call, t, altered, c.Records(t)))
		}
		if err == nil && p.IsDryRun() {
			return c.previewChange(t, altered, changes, partitions, effects)
		}
		if err == nil && len(changes) > 0 {
			err = c.Topics.Alter(c.Ctx, t, changes)
		}
		losesPriorities := grows && t.Priorities != nil
		if err == nil && grows {
			err = c.Topics.Grow(c.Ctx, t, partitions)
		}
		if err == nil {
			t, err = c.Topics.Current(t)
		}
		if err != nil {
			return nil, err
		}
		s := c.summarizeWarning(t)
		s.Effects = effects
		if slices.ContainsFunc(changes, isOfCapture) {
			s.Warnings = append(s.Warnings, c.captureWarnings(t)...)
		}
		if losesPriorities {
			s.Warnings = append(s.Warnings, "the queue ignores message priorities from now on, because it is partitioned by key")
		}
		return s, nil
	}
}

func isOfCapture(c topic.Change) bool { return c.Name == topic.ConfigCaptureExchanges }

func deleteTopic(p *httpcall.Parameters) topicAction {
	ifEmpty, asQueue := p.Choice("if-empty", "true", "false") == "true", p.Choice("as-queue", "true", "false") == "true"
	return func(c *call, t *topic.Topic) (any, error) {
		if err := checkChangeable(t); err != nil {
			return nil, err
		}
		last := c.summarize(t)
		if asQueue && !ifEmpty && (!t.IsDeclared() || t.AckPolicy != topic.Delete) {
			_, err := c.Queues.Delete(c.Ctx, t.Namespace, t.Name, t.Owner, false, false)
			return last, err
		}
		last.Warnings = c.Queues.AtStake(c.Ctx, t)
		if !ifEmpty {
			return last, c.Topics.Delete(c.Ctx, t)
		}
		if !t.IsQueue() {
			return nil, httpcall.Refuse(http.StatusBadRequest, "'if-empty' requires a queue, and '%s' is not one", t.Name)
		}
		// This request is a plan's last step. It must not affect a queue whose switch was skipped.
		group, _ := c.Queues.CutoverOf(t)
		_, err := c.Queues.Delete(c.Ctx, t.Namespace, t.Name, t.Owner, group == "", true)
		return last, err
	}
}

func onBinding(p *httpcall.Parameters, do func(*call, *topic.Topic, exchange.Binding) (warnings []string, err error)) topicAction {
	b := exchange.Binding{Source: p.Required("exchange"), Key: p.MaybeEmpty("key")}
	var arguments message.TableBuilder
	for _, a := range pairs(p, "argument") {
		arguments.Text(a.name, a.value)
	}
	var err error
	if b.Arguments, err = arguments.Table(); err != nil {
		p.Refuse("argument", "is wrong: "+err.Error())
	}
	return func(c *call, t *topic.Topic) (any, error) {
		if err := checkChangeable(t); err != nil {
			return nil, err
		}
		b.Namespace, b.Destination = t.Namespace, t.Name
		if err := c.Router.AllowBinding(c.Ctx, c.Principal, b); err != nil {
			return nil, err
		}
		warnings, err := do(c, t, b)
		return Binding{b.Source, b.Key, b.Arguments.Describe(), warnings}, err
	}
}

func bind(p *httpcall.Parameters) topicAction {
	return onBinding(p, func(c *call, t *topic.Topic, b exchange.Binding) ([]string, error) {
		if err := c.Router.Bind(c.Ctx, b); err != nil {
			return nil, err
		}
		t, err := c.Topics.MakePermanent(c.Ctx, t) // no application would recreate an operator's binding after a restart
		if err != nil {
			return nil, err
		}
		return slices.Concat(bindingWarnings(t), c.keyWarnings(t, b), c.migrationWarnings(t)), nil
	})
}

// unbind removes a binding, and fails if it does not exist. AMQP accepts that, but here it is
// probably a typo.
func unbind(p *httpcall.Parameters) topicAction {
	return onBinding(p, func(c *call, t *topic.Topic, b exchange.Binding) ([]string, error) {
		if !slices.ContainsFunc(c.Router.BindingsTo(t), b.Equals) {
			return nil, httpcall.Refuse(http.StatusNotFound,
				"'%s' has no binding from exchange '%s' with key '%s' and these arguments", t.Name, b.Source, b.Key)
		}
		return nil, c.Router.Unbind(c.Ctx, b)
	})
}
