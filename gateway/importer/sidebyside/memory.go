package sidebyside

import (
	"context"
	"strings"

	"github.com/polylog-broker/polylog/gateway/links/amqpclient"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/errtype"
)

// The node's agreed state has three more kinds of item, which a prefix distinguishes from topology
// items. Each item depends on the source's id, so a different source inherits none.
const (
	// An object that the source had at -finish.
	pastObject = importapi.KeptItem + "o"
	// A value that a rule, such as a user or a policy, has had at the source.
	pastValue = importapi.KeptItem + "v"
	// The name of a rule that both brokers have had during this migration.
	followedName = "."
)

func isOfDefinitions(i item) bool {
	return strings.HasPrefix(string(i), pastValue) || strings.HasPrefix(string(i), followedName)
}

func (a *agreed) marked(prefix, text string) item { return item(prefix) + itemOf(a.source, text) }

// Memory holds what the node remembers about the definitions that were copied from the source into
// a vhost. It is not safe for concurrent use.
type Memory struct {
	stored *agreed
	next   map[item]bool
}

// Recall loads a vhost's Memory. It returns nil if the node lacks the vhost, or if the source's
// vhost is not the one that was joined or is being deleted.
func (b *Bridge) Recall(ctx context.Context, name string) (*Memory, error) {
	s := &session{vhost: &vhost{Bridge: b, name: name, sides: [2]side{{&b.Here, here, name}, {&b.There, there, name}}}}
	err := s.loadAgreed(ctx)
	if err == nil {
		err = s.checkAdmitted(ctx)
	}
	if errtype.Is[fatal](err) || errtype.Is[*amqpclient.CloseError](err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return &Memory{s.planner.agreed, map[item]bool{}}, nil
}

// HasName reports whether both brokers have had a definition of this name since they were joined.
func (m *Memory) HasName(name string) bool { return m.stored.has(m.stored.marked(followedName, name)) }

// HasValue reports whether the source had this value at the last Save, even if that was before
// -finish.
func (m *Memory) HasValue(value string) bool { return m.stored.has(m.stored.marked(pastValue, value)) }

// KeepName makes HasName true after Save.
func (m *Memory) KeepName(name string) { m.next[m.stored.marked(followedName, name)] = true }

// KeepValue makes HasValue true after Save.
func (m *Memory) KeepValue(value string) { m.next[m.stored.marked(pastValue, value)] = true }

// Save replaces the node's memory with the kept names and values. Until a poll has joined the
// vhost, it stores nothing and returns false.
func (m *Memory) Save(ctx context.Context) (isSaved bool, err error) {
	if m.stored.isNew {
		return false, nil
	}
	for i := range m.stored.items {
		if isOfDefinitions(i) && !m.next[i] {
			m.stored.remove(i)
		}
	}
	for i := range m.next {
		m.stored.add(i, true)
	}
	return true, m.stored.save(ctx)
}

// NotePast records at the node which objects the source has, so that a later migration does not
// restore those that are deleted here meanwhile.
func (b *Bridge) NotePast(ctx context.Context, name string) error {
	m, err := b.Recall(ctx, name)
	if m == nil || m.stored.isNew {
		return err
	}
	source, err := b.vhost(name).view(ctx, there)
	if err != nil {
		return err
	}
	for _, o := range source.objects {
		if o.isDurable && !o.isTemporary() {
			m.stored.add(m.stored.marked(pastObject, string(o.version)), true)
		}
	}
	m.stored.add(m.stored.marked(pastObject, ""), true) // see RecallMigrated
	return m.stored.save(ctx)
}

// RecallMigrated returns the Memory of a vhost that is joined with this source, or was until
// -finish, and otherwise nil. The caller must not save it.
func (b *Bridge) RecallMigrated(ctx context.Context, name string) (*Memory, error) {
	stored, err := b.storedAgreed(ctx, name)
	if err != nil || stored.Source == "" && len(stored.Items) == 0 {
		return nil, err
	}
	source, err := b.Identify(ctx)
	if err != nil {
		return nil, err
	}
	a, err := loadAgreed(ctx, b.vhost(name).sides[here], source)
	if errtype.Is[fatal](err) { // it is joined with another source
		return nil, nil
	}
	if err != nil || a.isNew && !a.has(a.marked(pastObject, "")) {
		return nil, err
	}
	return &Memory{stored: a}, nil
}

// isTemporary reports whether an object is deleted automatically, and redeclared by clients.
func (o object) isTemporary() bool {
	return o.exchange != nil && o.exchange.AutoDelete || o.queue != nil && (o.queue.AutoDelete || expiresArgument(o.queue) > 0)
}
