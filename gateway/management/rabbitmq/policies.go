package rabbitmq

import (
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/gateway/management/preview"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

type policyKind bool

const (
	ordinary policyKind = false
	operator policyKind = true
)

// addPolicies adds the policies of a queue or exchange to its description.
func addPolicies(o object, a policy.Applied) object {
	o["effective_policy_definition"] = api.DescribeTable(a.Effective())
	if a.Policy != "" {
		o["policy"] = a.Policy
	}
	if a.OperatorPolicy != "" {
		o["operator_policy"] = a.OperatorPolicy
	}
	return o
}

func (k policyKind) list(c *call) (any, error) {
	var all []policy.Policy
	for _, p := range c.Visible() {
		all = append(all, c.Policies().List(p.Vhost(), bool(k))...)
	}
	return api.ListOf(all, definitions.DescribePolicy), nil
}

func (k policyKind) get(c *call) (any, error) {
	all := c.Policies().List(c.Vhost, bool(k))
	i := slices.IndexFunc(all, func(p policy.Policy) bool { return p.Name == c.Path["name"] })
	if i < 0 {
		return nil, api.ErrNotFound
	}
	return definitions.DescribePolicy(all[i]), nil
}

// mayMakePolicies checks that a policymaker has a permission in the vhost. The monitoring tag is
// not enough, although it allows viewing all vhosts.
func (c *call) mayMakePolicies(vhost string) (err error) {
	if !c.Table.HasTag(c.Caller.Identity, access.TagAdministrator) {
		_, err = c.Caller.Enter(vhost)
	}
	return err
}

func (k policyKind) put(c *call) (any, error) {
	if err := c.mayMakePolicies(c.Vhost); err != nil {
		return nil, err
	}
	f, err := c.Fields()
	if err != nil {
		return nil, err
	}
	return k.set(c, f)
}

// set stores and applies the policy that the path names.
func (k policyKind) set(c *call, f *api.Fields) (any, error) {
	p, err := definitions.ReadPolicy(bool(k), c.Vhost, c.Path["name"], f)
	if err != nil {
		return nil, err
	}
	return c.Guard(func() ([]api.Effect, error) {
		if err := c.Policies().Check(p); err != nil {
			return nil, err
		}
		return preview.Policies(c.Call, c.Vhost, []policy.Policy{p}, nil)
	}, func() (api.Reply, error) {
		keeping, err := c.keepingQueues()
		if err != nil {
			return api.Reply{}, err
		}
		created, err := c.Policies().Put(c.Ctx, p)
		if err != nil {
			return api.Reply{}, err
		}
		c.LogChange("set the "+p.Title(), p.Name)
		warnings := slices.Concat(c.endedKeeping(keeping), []string{definitions.UnservedKeys(p), links.WarnOfPolicy(c.Broker, p)}, c.skipped(p))
		return c.withWarnings(api.Stored(created), warnings), nil
	})
}

func (k policyKind) delete(c *call) (any, error) {
	p := policy.Policy{Vhost: c.Vhost, Name: c.Path["name"], Operator: bool(k)}
	if err := c.mayMakePolicies(c.Vhost); err != nil {
		return nil, err
	}
	absent := api.Absent(policy.ErrNotFound, p.Title(), p.Name)
	return c.Guard(func() ([]api.Effect, error) {
		if _, err := k.get(c); err != nil {
			return nil, absent
		}
		return preview.Policies(c.Call, c.Vhost, nil, []policy.Policy{p})
	}, func() (api.Reply, error) {
		keeping, err := c.keepingQueues()
		if err == nil {
			err = c.Policies().Delete(c.Ctx, p)
		}
		if errors.Is(err, policy.ErrNotFound) {
			return api.Reply{}, absent
		} else if err != nil {
			return api.Reply{}, err
		}
		c.LogChange("deleted the "+p.Title(), p.Name)
		return c.withWarnings(api.NoContent, c.endedKeeping(keeping)), nil
	})
}

func (c *call) withWarnings(answer api.Reply, warnings []string) api.Reply {
	if answer.Warning = joinWarnings(warnings); answer.Warning != "" {
		c.Log.Warnf("%s", answer.Warning)
	}
	return answer
}
