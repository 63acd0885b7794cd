package management

import (
	"cmp"
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

// policyKind has the routes of policies or of operator policies.
type policyKind bool

const (
	ordinary policyKind = false
	operator policyKind = true
)

func (a *API) policies() *policy.Table { return a.Router.Policies() }

// policyValue returns a policy without its name and vhost, as a parameter holds it.
func policyValue(p policy.Policy) object {
	return object{"pattern": p.Pattern, "apply-to": p.ApplyTo, "priority": p.Priority, "definition": describeTable(p.Definition)}
}

func describePolicy(p policy.Policy) object {
	o := policyValue(p)
	o["vhost"], o["name"] = p.Vhost, p.Name
	return o
}

// addPolicies adds the policies of a queue or exchange to its description.
func addPolicies(o object, a policy.Applied) object {
	if o["effective_policy_definition"] = describeTable(a.Effective()); a.Policy != "" {
		o["policy"] = a.Policy
	}
	if a.OperatorPolicy != "" {
		o["operator_policy"] = a.OperatorPolicy
	}
	return o
}

func (k policyKind) list(c *call) (any, error) {
	var all []policy.Policy
	for _, p := range c.visible() {
		all = append(all, c.policies().List(p.Vhost(), bool(k))...)
	}
	return listOf(all, describePolicy), nil
}

func (k policyKind) get(c *call) (any, error) {
	all := c.policies().List(c.vhost, bool(k))
	i := slices.IndexFunc(all, func(p policy.Policy) bool { return p.Name == c.path["name"] })
	if i < 0 {
		return nil, errNotFound
	}
	return describePolicy(all[i]), nil
}

// numericKeys are read as numbers also where a definition has them as texts. With "x-" before them
// they are the arguments of a queue.
var numericKeys = []string{
	"message-ttl", "expires", "max-length", "max-length-bytes", "max-priority", "delivery-limit", "consumer-timeout",
	"queue-version", "stream-max-segment-size-bytes", "delayed-retry-min", "delayed-retry-max", "partitions",
}

// readNumbers turns the texts of numericKeys into numbers.
func readNumbers(o object, prefix string) {
	for _, key := range numericKeys {
		text, _ := o[prefix+key].(string)
		if n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64); err == nil {
			o[prefix+key] = json.Number(strconv.FormatInt(n, 10))
		}
	}
}

func (k policyKind) read(vhost, name string, f *fields) (policy.Policy, error) {
	if !f.has("definition") {
		f.refuse("definition", "is missing")
	}
	readNumbers(f.object("definition"), "")
	p := policy.Policy{
		Vhost: vhost, Name: name, Operator: bool(k), Pattern: f.required("pattern"), ApplyTo: cmp.Or(f.text("apply-to"), "all"),
		Priority: f.number("priority", math.MinInt64, math.MaxInt64, 0), Definition: f.table("definition"),
	}
	return p, f.err
}

// unservedKeys returns the warning for a policy with keys that have no effect, or "".
func unservedKeys(p policy.Policy) string {
	names := p.Unserved()
	if len(names) == 0 {
		return ""
	}
	why := "every node has every queue, and all messages are in the log"
	if slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, "federation-") }) {
		why = "the broker runs no federation links, so NO messages arrive from the upstream"
	}
	return "the " + p.Title() + " " + strconv.Quote(p.Name) + " of vhost " + strconv.Quote(p.Vhost) +
		" has keys without effect (" + strings.Join(names, ", ") + "): " + why
}

// mayMakePolicies checks that a policymaker has a permission in the vhost. The tag monitoring, which
// lets it look at all vhosts, is not enough.
func (c *call) mayMakePolicies(vhost string) (err error) {
	if !c.table.HasTag(c.caller.Identity, access.TagAdministrator) {
		_, err = c.caller.Enter(vhost)
	}
	return err
}

func (k policyKind) put(c *call) (any, error) {
	if err := c.mayMakePolicies(c.vhost); err != nil {
		return nil, err
	}
	f, err := c.fields()
	if err != nil {
		return nil, err
	}
	return k.set(c, f)
}

// set stores and applies the policy that the path names.
func (k policyKind) set(c *call, f *fields) (any, error) {
	p, err := k.read(c.vhost, c.path["name"], f)
	if err != nil {
		return nil, err
	}
	keeping, err := c.keepingQueues()
	if err != nil {
		return nil, err
	}
	created, err := c.policies().Put(c.ctx, p)
	if err != nil {
		return nil, err
	}
	c.logChange("set the "+p.Title(), p.Name)
	answer := stored(created)
	if answer.warning = joinWarnings(append(c.endedKeeping(keeping), unservedKeys(p))); answer.warning != "" {
		c.log.Warnf("%s", answer.warning)
	}
	return answer, nil
}

func (k policyKind) delete(c *call) (any, error) {
	p := policy.Policy{Vhost: c.vhost, Name: c.path["name"], Operator: bool(k)}
	if err := c.mayMakePolicies(c.vhost); err != nil {
		return nil, err
	}
	keeping, err := c.keepingQueues()
	if err != nil {
		return nil, err
	}
	if err := c.policies().Delete(c.ctx, p); err != nil {
		return nil, err
	}
	c.logChange("deleted the "+p.Title(), p.Name)
	answer := noContent
	if answer.warning = joinWarnings(c.endedKeeping(keeping)); answer.warning != "" {
		c.log.Warnf("%s", answer.warning)
	}
	return answer, nil
}
