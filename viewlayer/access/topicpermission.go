package access

import (
	"cmp"
	"context"
	"maps"
	"slices"
)

// TopicPermission is a key rule: it limits the routing keys with which a user may publish to a
// topic exchange, and the keys with which it may bind. The expressions may contain {username},
// {vhost} and {client_id}. Without a key rule all keys are allowed.
type TopicPermission struct {
	User     string `json:"user"`
	Vhost    string `json:"vhost"`
	Exchange string `json:"exchange"`
	Write    string `json:"write"`
	Read     string `json:"read"`
}

// Check reports a name or an expression that is not allowed. The error is an *InvalidError.
func (p TopicPermission) Check() error {
	if err := CheckPatterns(example(p.Write), example(p.Read)); err != nil {
		return err
	}
	return p.prepare()
}

// Patterns returns the expressions as they apply to the user's AMQP and Kafka clients.
func (p TopicPermission) Patterns() (write, read string) {
	client := &Principal{vhost: p.Vhost}
	return client.fillVariables(&p, keyQuestion{right: Publish, exchange: p.Exchange}), client.fillVariables(&p, keyQuestion{right: Read, exchange: p.Exchange})
}

// example fills in the variables of an expression, so that it can be checked.
func example(pattern string) string { return substitute(pattern, "x", "x", "x") }

func (p *TopicPermission) prepare() error {
	_, write := CompilePattern(example(p.Write))
	_, read := CompilePattern(example(p.Read))
	return cmp.Or(checkName("user", p.User), checkName("vhost", p.Vhost), checkName("exchange", p.Exchange), write, read)
}

func (p *TopicPermission) holder() holder { return holder{p.User, p.Vhost} }
func (p *TopicPermission) key() string {
	return rowKey(topicPermissionPrefix, p.User, p.Vhost, p.Exchange)
}

func (p *TopicPermission) index(g *grants, add bool) {
	if g.topics == nil {
		g.topics = map[string]*TopicPermission{}
	}
	delete(g.topics, p.Exchange)
	if add {
		g.topics[p.Exchange] = p
	}
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// TopicPermissions returns the key rules of a user in a vhost, ordered by user, vhost and exchange.
// An empty name matches all.
func (t *Table) TopicPermissions(user, vhost string) (list []TopicPermission) {
	t.read(func(r *rows) {
		t.eachHolder(r, user, vhost, func(h holder) {
			topics := r.of(h.principal, h.vhost).topics
			for _, exchange := range sortedKeys(topics) {
				list = append(list, *topics[exchange])
			}
		})
	})
	return list
}

// SetTopicPermission creates or replaces a key rule. A user of the settings file may have one too.
func (t *Table) SetTopicPermission(ctx context.Context, by string, p TopicPermission) (created bool, err error) {
	if err := p.Check(); err != nil {
		return false, err
	}
	err = t.change(ctx, by, func(e *edit) error {
		if err := e.checkHolder(p.holder()); err != nil {
			return err
		}
		old := e.rows.of(p.User, p.Vhost).topics[p.Exchange]
		if created = old == nil; created || *old != p {
			e.put(p.key(), p)
			e.say("permission.set", p.Vhost, p.User, "set the topic permission of %s on exchange %s in vhost %s: write %q, read %q",
				quote(p.User), quote(p.Exchange), quote(p.Vhost), p.Write, p.Read)
		}
		return nil
	})
	return created, err
}

// DeleteTopicPermissions deletes a user's key rule for an exchange, or for all if it is "".
func (t *Table) DeleteTopicPermissions(ctx context.Context, by, user, vhost, exchange string) error {
	return t.change(ctx, by, func(e *edit) error {
		topics := e.rows.of(user, vhost).topics
		for _, name := range sortedKeys(topics) {
			if exchange == "" || exchange == name {
				e.remove(topics[name].key())
				e.say("permission.delete", vhost, user, "deleted the topic permission of %s on exchange %s in vhost %s", quote(user), quote(name), quote(vhost))
			}
		}
		if len(e.values) == 0 {
			return &NotFoundError{"topic permission of", user}
		}
		return nil
	})
}
