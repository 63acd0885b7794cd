package policy

import (
	"math"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

// Applied is the policy and the operator policy of one queue or exchange. The zero value has
// neither.
type Applied struct {
	Policy, OperatorPolicy string // their names; empty: none applies

	definition, operatorDefinition message.Table
}

// Encode returns an AMQP field table with the names (p, o) and the definitions (pd, od), or "" if
// no policy applies.
func (a Applied) Encode() string {
	if a.Policy == "" && a.OperatorPolicy == "" {
		return ""
	}
	var b message.TableBuilder
	if a.Policy != "" {
		b.Text("p", a.Policy)
		addTable(&b, "pd", a.definition)
	}
	if a.OperatorPolicy != "" {
		b.Text("o", a.OperatorPolicy)
		addTable(&b, "od", a.operatorDefinition)
	}
	return string(built(&b).Bytes())
}

// ParseApplied reads what Encode has returned. Any other text has no policy.
func ParseApplied(encoded string) Applied {
	if encoded == "" {
		return Applied{}
	}
	t, _, _ := message.ParseTable([]byte(encoded))
	return Applied{textOf(t, "p"), textOf(t, "o"), tableOf(t, "pd"), tableOf(t, "od")}
}

// Keys returns the keys of both definitions, sorted.
func (a Applied) Keys() (names []string) {
	for _, t := range [...]message.Table{a.definition, a.operatorDefinition} {
		for it := t.Fields(); it.Next(); {
			names = append(names, string(it.Field().Name))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Effective returns the two definitions merged. It ignores the queue's arguments.
func (a Applied) Effective() message.Table {
	var b message.TableBuilder
	for _, name := range a.Keys() {
		b.Value(name, a.Rank(name, Classic, message.Value{})[0].Value)
	}
	return built(&b)
}

// Origin says where the value of a setting comes from.
type Origin string

// The origins, as the management API shows them.
const (
	FromArgument       Origin = "argument"
	FromPolicy         Origin = "policy"
	FromOperatorPolicy Origin = "operator_policy"
	FromSetting        Origin = "setting" // the topic's setting was changed after the declaration
	FromDefault        Origin = "default"
	FromMove           Origin = "move" // the queue is moved to a Kafka group
)

// Choice is a candidate value for a setting.
type Choice struct {
	Value  message.Value
	Origin Origin
	Policy string // the name of the policy or operator policy
}

// Rank returns the values that the policies and an argument give to a key, with the effective one
// first. The argument is the zero Value if the declaration has none.
func (a Applied) Rank(name string, kind Kind, argument message.Value) (ranked []Choice) {
	k, _ := findKey(name)
	offer := func(c Choice, winsOtherwise bool) {
		switch {
		case c.Value.IsZero() || c.Value.IsVoid():
		case len(ranked) > 0 && k.prefers(c.Value, ranked[0].Value, winsOtherwise):
			ranked = slices.Insert(ranked, 0, c)
		default:
			ranked = append(ranked, c)
		}
	}
	v, _ := a.definition.Get(name)
	offer(Choice{v, FromPolicy, a.Policy}, true)
	v, _ = a.operatorDefinition.Get(name)
	offer(Choice{v, FromOperatorPolicy, a.OperatorPolicy}, true)
	if kind == Stream && k.precedence == lowerWins {
		k.precedence = policyWins // a stream's size is its retention, which a policy may also raise
	}
	offer(Choice{argument, FromArgument, ""}, k.precedence != policyWins || kind&classics != 0)
	return ranked
}

// prefers reports whether a value replaces the effective one. Only limits are compared.
func (k key) prefers(offered, inForce message.Value, otherwise bool) bool {
	if k.precedence != lowerWins && k.precedence != lowerAboveZero {
		return otherwise
	}
	limit := func(v message.Value) int64 {
		if n, _ := v.Int(); n > 0 || n == 0 && k.precedence == lowerWins {
			return n
		}
		return math.MaxInt64
	}
	return limit(offered) <= limit(inForce)
}
