package definitions

import (
	"cmp"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// policyValue returns a policy without its name and vhost, as a parameter holds it.
func policyValue(p policy.Policy) object {
	return object{"pattern": p.Pattern, "apply-to": p.ApplyTo, "priority": p.Priority, "definition": api.DescribeTable(p.Definition)}
}

func DescribePolicy(p policy.Policy) object {
	o := policyValue(p)
	o["vhost"], o["name"] = p.Vhost, p.Name
	return o
}

// isNumberKey reports whether the value of a policy key must be a whole number.
func isNumberKey(key string) bool {
	return queue.IsNumberArgument("x-"+key) || key == policy.MaxRetentionMillis || key == policy.MaxRetentionBytes
}

// readNumbers converts the numbers that a definitions file has written as strings.
func readNumbers(o object, isNumber func(name string) bool) {
	for name, value := range o {
		text, _ := value.(string)
		if n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64); err == nil && isNumber(name) {
			o[name] = json.Number(strconv.FormatInt(n, 10))
		}
	}
}

func ReadPolicy(isOperator bool, vhost, name string, f *api.Fields) (policy.Policy, error) {
	if !f.Has("definition") {
		f.Refuse("definition", "is missing")
	}
	readNumbers(f.Object("definition"), isNumberKey)
	p := policy.Policy{
		Vhost: vhost, Name: name, Operator: isOperator, Pattern: f.Required("pattern"), ApplyTo: cmp.Or(f.Text("apply-to"), "all"),
		Priority: f.Number("priority", math.MinInt64, math.MaxInt64, 0), Definition: f.Table("definition"),
	}
	return p, f.Err
}

// UnservedKeys returns the warning for a policy with keys that have no effect, or "".
func UnservedKeys(p policy.Policy) string {
	names := p.Unserved()
	if len(names) == 0 {
		return ""
	}
	return "the " + p.Title() + " " + strconv.Quote(p.Name) + " of vhost " + strconv.Quote(p.Vhost) +
		" has keys without effect (" + strings.Join(names, ", ") + "): every node has every queue, and all messages are in the log"
}

// RabbitMQ keeps operator policies and the limits of a vhost as parameters, and its tools access
// them both ways. Package links handles some other components. All remaining parameters are only
// stored, for the export.
const (
	ComponentOperatorPolicy = "operator_policy"
	ComponentLimits         = "vhost-limits"
	LimitsName              = "limits"

	ClusterNameParameter = "cluster_name"
)

// ParametersOf returns the parameters of a vhost, by component and name.
func ParametersOf(b *api.Broker, vhost string) (all []object) {
	add := func(component, name string, value any) {
		all = append(all, object{"vhost": vhost, "component": component, "name": name, "value": value})
	}
	for _, p := range b.Policies().List(vhost, true) {
		add(ComponentOperatorPolicy, p.Name, policyValue(p))
	}
	if limits := b.Policies().Limits(LimitsOfVhost(vhost)); len(limits) > 0 {
		add(ComponentLimits, LimitsName, limits)
	}
	for _, p := range b.Policies().Parameters(vhost) {
		add(p.Component, p.Name, p.Value)
	}
	return all
}

// ValueFields returns the object that is a parameter's value. Some tools write it as a JSON string.
func ValueFields(f *api.Fields) (*api.Fields, error) {
	if text, isText := f.Values["value"].(string); isText {
		return api.ParseFields([]byte(text))
	}
	if !f.Has("value") {
		f.Refuse("value", "is missing")
	}
	value := &api.Fields{Values: f.Object("value")}
	return value, f.Err
}

func ReadParameter(vhost, component, name string, f *api.Fields) (p policy.Parameter, err error) {
	p = policy.Parameter{Vhost: vhost, Component: component, Name: name}
	if !f.Has("value") {
		f.Refuse("value", "is missing")
	}
	if text, _ := f.Values["value"].(string); vhost == "" && name == ClusterNameParameter && text == "" {
		f.Refuse("value", "must be a non-empty string")
	}
	p.Value, err = json.Marshal(f.Values["value"])
	return p, cmp.Or(f.Err, err, p.Check())
}

func DescribeGlobalParameter(p policy.Parameter) object {
	return object{"name": p.Name, "value": p.Value}
}

func LimitsOfVhost(name string) policy.Holder { return policy.Holder{Name: name} }

func LimitsOfUser(name string) policy.Holder { return policy.Holder{Name: name, IsUser: true} }

// ReadLimits validates an object that maps limit names to values.
func ReadLimits(h policy.Holder, o object) (map[string]int64, error) {
	f, limits := &api.Fields{Values: o}, map[string]int64{}
	for _, name := range slices.Sorted(maps.Keys(o)) {
		if err := h.CheckLimit(name); err != nil {
			return nil, err
		}
		if !f.Has(name) {
			f.Refuse(name, "has no value")
		}
		limits[name] = f.Number(name, math.MinInt64, math.MaxInt64, 0)
	}
	return limits, f.Err
}

// SetLimits stores some limits of a vhost or user, and keeps its other limits.
func SetLimits(c *api.Call, h policy.Holder, limits map[string]int64) error {
	has := c.Policies().Limits(h)
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		if most, isSet := has[name]; isSet && most == limits[name] {
			continue
		}
		if err := c.Policies().SetLimit(c.Ctx, h, name, limits[name]); err != nil {
			return err
		}
		c.Log.Infof("%q set the limit %s of the %s %q to %d", c.By(), name, h.Title(), h.Name, limits[name])
	}
	return nil
}
