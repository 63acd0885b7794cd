package rabbitmq

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

// findParameters returns the parameters that the path names. The caller must be a policymaker of
// each vhost.
func (c *call) findParameters() (all []object, err error) {
	for _, p := range c.Visible() {
		if err := c.mayMakePolicies(p.Vhost()); err == nil {
			all = append(all, definitions.ParametersOf(c.Broker, p.Vhost())...)
		} else if c.Vhost != "" {
			return nil, err
		}
	}
	return slices.DeleteFunc(all, func(o object) bool {
		differs := func(field string) bool { return c.Path[field] != "" && o[field] != c.Path[field] }
		return differs("component") || differs("name")
	}), nil
}

func (c *call) listParameters() (any, error) {
	all, err := c.findParameters()
	return api.ListOf(all, c.withoutPasswords), err
}

func (c *call) getParameter() (any, error) {
	all, err := c.findParameters()
	if len(all) == 0 {
		return nil, cmp.Or(err, api.ErrNotFound)
	}
	return c.withoutPasswords(all[0]), nil
}

// mayChangeParameter lets a policymaker change links, and an administrator all parameters.
func (c *call) mayChangeParameter() error {
	if links.IsComponent(c.Path["component"]) {
		return c.mayMakePolicies(c.Vhost)
	}
	return c.Table.AllowTag(c.Caller.Identity, admin)
}

func (c *call) putParameter() (any, error) {
	component := c.Path["component"]
	if err := c.mayChangeParameter(); err != nil {
		return nil, err
	}
	if component != definitions.ComponentOperatorPolicy && component != definitions.ComponentLimits && !links.IsComponent(component) {
		return nil, api.BadRequest("the component %.255q is not supported: the components are %s, %s, %s, %s, %s and %s", component,
			links.Shovel, links.Upstream, links.UpstreamSet, links.Bridge, definitions.ComponentOperatorPolicy, definitions.ComponentLimits)
	}
	f, err := c.Fields()
	if err == nil && links.IsComponent(component) {
		return c.putLink(f)
	}
	if err == nil {
		f, err = definitions.ValueFields(f)
	}
	if err != nil {
		return nil, err
	}
	if component == definitions.ComponentOperatorPolicy {
		return operator.set(c, f)
	}
	h := definitions.LimitsOfVhost(c.Vhost)
	limits, err := definitions.ReadLimits(h, f.Values)
	if err != nil {
		return nil, err
	}
	if c.Path["name"] != definitions.LimitsName {
		return nil, api.BadRequest("the parameter of %s must be named %s", definitions.ComponentLimits, definitions.LimitsName)
	}
	had := c.Policies().Limits(h)
	for name := range had {
		if _, stays := limits[name]; !stays && err == nil {
			err = c.Policies().ClearLimit(c.Ctx, h, name)
		}
	}
	return api.Stored(len(had) == 0), cmp.Or(err, definitions.SetLimits(c.Call, h, limits))
}

func (c *call) deleteParameter() (any, error) {
	if err := c.mayChangeParameter(); err != nil {
		return nil, err
	}
	if _, err := c.getParameter(); err != nil {
		return nil, err
	}
	var err error
	switch component := c.Path["component"]; component {
	case definitions.ComponentOperatorPolicy:
		return operator.delete(c)
	case definitions.ComponentLimits:
		err = c.Policies().ClearLimits(c.Ctx, definitions.LimitsOfVhost(c.Vhost))
	default:
		err = links.Delete(c.Ctx, c.Broker, policy.Parameter{Vhost: c.Vhost, Component: component, Name: c.Path["name"]})
	}
	return c.Done(err, "deleted the parameter", c.Path["component"]+"/"+c.Path["name"])
}

// noClusterTags is the value of the parameter cluster_tags until a user sets it.
var noClusterTags = policy.Parameter{Name: "cluster_tags", Value: []byte("[]")}

// clusterTags returns no tags unless the parameter is an object.
func (c *call) clusterTags() object {
	tags, err := api.ParseFields(c.Policies().Parameter(policy.Parameter{Name: noClusterTags.Name}))
	if err != nil || tags.Values == nil {
		return object{}
	}
	return tags.Values
}

// listGlobalParameters includes the two parameters that RabbitMQ sets by itself. They are not
// stored, so exports omit them.
func (c *call) listGlobalParameters() (any, error) {
	id, err := json.Marshal(c.Stats.Cluster.ID)
	all := slices.Clone(c.Policies().Parameters(""))
	for _, p := range []policy.Parameter{noClusterTags, {Name: "internal_cluster_id", Value: id}} {
		if !slices.ContainsFunc(all, func(stored policy.Parameter) bool { return stored.Name == p.Name }) {
			all = append(all, p)
		}
	}
	return api.ListOf(all, definitions.DescribeGlobalParameter), err
}

// getGlobalParameter does not serve the listed internal_cluster_id. Importers identify a source by
// its name if this parameter is missing, so a running migration would mistake an upgrade of its
// source for a reset.
func (c *call) getGlobalParameter() (any, error) {
	p := policy.Parameter{Name: c.Path["name"]}
	if p.Value = c.Policies().Parameter(p); p.Value == nil && p.Name == noClusterTags.Name {
		p = noClusterTags
	} else if p.Value == nil {
		return nil, api.ErrNotFound
	}
	return definitions.DescribeGlobalParameter(p), nil
}

func (c *call) putGlobalParameter(f *api.Fields) (any, error) {
	created, err := c.setGlobalParameter(c.Path["name"], f)
	return api.Stored(created), err
}

func (c *call) setGlobalParameter(name string, f *api.Fields) (created bool, err error) {
	p, err := definitions.ReadParameter("", "", name, f)
	if err == nil {
		created, err = c.Policies().SetParameter(c.Ctx, p)
	}
	if err == nil {
		c.Log.Infof("%q set the global parameter %q", c.By(), name)
	}
	return created, err
}

func (c *call) deleteGlobalParameter() (any, error) {
	err := c.Policies().DeleteParameter(c.Ctx, policy.Parameter{Name: c.Path["name"]})
	if err == nil {
		c.Log.Infof("%q deleted the global parameter %q", c.By(), c.Path["name"])
	}
	return api.NoContent, err
}

// shownName returns the cluster's name in the API. The global parameter cluster_name overrides the
// configured name, but only in the API.
func (c *call) shownName() string {
	name := c.Stats.Cluster.Name
	_ = json.Unmarshal(c.Policies().Parameter(policy.Parameter{Name: definitions.ClusterNameParameter}), &name) // the value is a string or absent
	return name
}

func (c *call) putClusterName(f *api.Fields) (any, error) {
	name := f.Required("name")
	if f.Err != nil || name == "" {
		return nil, cmp.Or(f.Err, api.BadRequest("'name' is empty"))
	}
	_, err := c.setGlobalParameter(definitions.ClusterNameParameter, &api.Fields{Values: object{"value": name}})
	return api.NoContent, err
}
