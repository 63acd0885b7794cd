package exchange

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/selector"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// The arguments with which a binding selects only some of the messages that match its key.
const (
	ArgSelector  = "x-selector"   // a JMS message selector
	ArgSQLFilter = "x-sql-filter" // an AMQP 1.0 SQL filter

	argNotFromConnection = "x-no-local-connection"
	argNotFromClient     = "x-no-local-client"
)

var conditionArguments = []string{ArgSelector, ArgSQLFilter, argNotFromConnection, argNotFromClient}

// Exclude adds the arguments by which a binding skips the messages of a connection or of a client,
// as noLocal does in JMS. An empty field of the sender excludes nobody.
func Exclude(arguments *message.TableBuilder, local message.Sender) {
	if local.Connection != "" {
		arguments.Text(argNotFromConnection, local.Connection)
	}
	if local.Client != "" {
		arguments.Text(argNotFromClient, local.Client)
	}
}

// condition is what a binding requires of a message in addition to its key. It is immutable.
type condition struct {
	jms, sql *selector.Selector
	excluded message.Sender
}

// condition returns the condition of a binding from an exchange of this type, or nil if it has
// none. The error is an *ArgumentError.
func (t Type) condition(b *Binding) (_ *condition, err error) {
	i := slices.IndexFunc(conditionArguments, func(name string) bool { _, has := b.Arguments.Get(name); return has })
	if i < 0 || t == Headers && strings.HasSuffix(string(textOf(b.Arguments, argMatch)), "-with-x") {
		return nil, nil // with these x-match modes, the arguments are header names
	}
	if t != Topic && t != Direct && t != Fanout && t != Headers {
		return nil, &ArgumentError{"arg '" + conditionArguments[i] + "'", "it needs an exchange of the type topic, direct, fanout or headers"}
	}
	for _, name := range conditionArguments {
		if v, has := b.Arguments.Get(name); has && v.Type() != message.TypeText {
			return nil, &ArgumentError{"arg '" + name + "'", fmt.Sprintf("its type is '%c', expected a string", v.Type())}
		}
	}
	text := func(name string) string { return string(textOf(b.Arguments, name)) }
	c := &condition{excluded: message.Sender{Connection: text(argNotFromConnection), Client: text(argNotFromClient)}}
	if c.jms, err = selector.Parse(text(ArgSelector), selector.JMS); err != nil {
		return nil, &ArgumentError{"arg '" + ArgSelector + "'", err.Error()}
	}
	if c.sql, err = selector.Parse(text(ArgSQLFilter), selector.SQL); err != nil {
		return nil, &ArgumentError{"arg '" + ArgSQLFilter + "'", err.Error()}
	}
	return c, nil
}

// size returns the condition's approximate memory use in bytes.
func (c *condition) size() int {
	if c == nil {
		return 0
	}
	return entryBytes*(2+len(c.terms())) + c.jms.Size() + c.sql.Size()
}

// selectingStep leads from the node of a binding's key to the terms of its selector. They are
// matched like those of a headers exchange, so most selectors that cannot be true cost no time. The
// step is neither a word of a pattern nor a term.
const selectingStep = "."

func (c *condition) terms() []string { return cmp.Or(c.jms, c.sql).Terms() }

// extend adds the terms of the condition, which may be nil, to the paths of its binding.
func (c *condition) extend(paths []path) []path {
	if c == nil {
		return paths
	}
	if terms := c.terms(); len(terms) > 0 {
		for i, p := range paths {
			paths[i] = slices.Concat(p, path{selectingStep}, terms)
		}
	}
	return paths
}

// selectable is a route's message as selectors see it. It is built on first use.
type selectable struct {
	converter message.AMQP10
	message   selector.Message
	isCurrent bool
}

func (r *Router) meets(c *condition, to *Route) bool {
	if from, not := to.Message.Sender, &c.excluded; from != nil &&
		(not.Connection != "" && not.Connection == from.Connection || not.Client != "" && not.Client == from.Client) {
		return false
	}
	if c.jms == nil && c.sql == nil {
		return true
	}
	m := r.selectable(to)
	return c.jms.Selects(m) && c.sql.Selects(m)
}

func (r *Router) selectable(to *Route) *selector.Message {
	if to.selectable == nil {
		to.selectable = &selectable{}
	}
	s := to.selectable
	if !s.isCurrent {
		head, _ := s.converter.HeadOf(&to.Message) // Route.begin has checked the properties
		s.message.Reset(head, r.topics.Now().UnixMilli())
		s.isCurrent = true
	}
	return &s.message
}

// Selecting returns a test for messages that another broker has routed to a queue by copies of its
// bindings, without knowing their selectors. It rejects the messages that no binding's selector
// matches. It belongs to one goroutine.
func (r *Router) Selecting(t *topic.Topic) func(*message.Published) bool {
	var conditions []*condition
	r.inspect(func(m *mirror) {
		if d := m.destinations[idText(t.ID)]; d != nil {
			for _, raw := range d.bindings {
				_, _, c, _ := loadBinding(raw) // the mirror holds only what it could load
				conditions = append(conditions, c)
			}
		}
	})
	takesAll := len(conditions) == 0 || slices.Contains(conditions, nil)
	var to Route
	return func(m *message.Published) bool {
		return takesAll || len(m.Exchange) == 0 || to.begin(m) != nil ||
			slices.ContainsFunc(conditions, func(c *condition) bool { return r.meets(c, &to) })
	}
}
