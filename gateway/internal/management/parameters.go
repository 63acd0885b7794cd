package management

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/policy"
)

// RabbitMQ keeps operator policies and the limits of a vhost as parameters, and its tools use both
// ways to them. The parameters of other components are stored for the export and have no effect.
const (
	componentOperatorPolicy = "operator_policy"
	componentLimits         = "vhost-limits"
	limitsName              = "limits"

	clusterNameParameter = "cluster_name"
)

// parametersOf returns the parameters of a vhost, by component and name.
func (a *API) parametersOf(vhost string) (all []object) {
	add := func(component, name string, value any) {
		all = append(all, object{"vhost": vhost, "component": component, "name": name, "value": value})
	}
	for _, p := range a.policies().List(vhost, true) {
		add(componentOperatorPolicy, p.Name, policyValue(p))
	}
	if limits := a.policies().Limits(limitsOfVhost(vhost)); len(limits) > 0 {
		add(componentLimits, limitsName, limits)
	}
	for _, p := range a.policies().Parameters(vhost) {
		add(p.Component, p.Name, p.Value)
	}
	return all
}

// findParameters returns the parameters that the path names. A shovel's address holds a password, so
// the caller must be a policymaker of each vhost.
func (c *call) findParameters() (all []object, err error) {
	for _, p := range c.visible() {
		if err := c.mayMakePolicies(p.Vhost()); err == nil {
			all = append(all, c.parametersOf(p.Vhost())...)
		} else if c.vhost != "" {
			return nil, err
		}
	}
	return slices.DeleteFunc(all, func(o object) bool {
		differs := func(field string) bool { return c.path[field] != "" && o[field] != c.path[field] }
		return differs("component") || differs("name")
	}), nil
}

func (c *call) listParameters() (any, error) {
	all, err := c.findParameters()
	return listOf(all, func(o object) object { return o }), err
}

func (c *call) getParameter() (any, error) {
	all, err := c.findParameters()
	if len(all) == 0 {
		return nil, cmp.Or(err, errNotFound)
	}
	return all[0], nil
}

// valueFields returns the object that is a parameter's value. Some tools write it as a text.
func valueFields(f *fields) (*fields, error) {
	if text, isText := f.values["value"].(string); isText {
		return parseFields([]byte(text))
	}
	if !f.has("value") {
		f.refuse("value", "is missing")
	}
	value := &fields{values: f.object("value")}
	return value, f.err
}

func (c *call) putParameter() (any, error) {
	component := c.path["component"]
	if component != componentOperatorPolicy && component != componentLimits {
		return nil, badRequest("the component %.255q is not served: the broker runs no shovels and no federation links, "+
			"and its components are %s and %s", component, componentOperatorPolicy, componentLimits)
	}
	f, err := c.fields()
	if err == nil {
		f, err = valueFields(f)
	}
	if err != nil {
		return nil, err
	}
	if component == componentOperatorPolicy {
		return operator.set(c, f)
	}
	h := limitsOfVhost(c.vhost)
	limits, err := readLimits(h, f.values)
	if err != nil {
		return nil, err
	}
	if c.path["name"] != limitsName {
		return nil, badRequest("the parameter of %s is called %s", componentLimits, limitsName)
	}
	had := c.policies().Limits(h)
	for name := range had {
		if _, stays := limits[name]; !stays && err == nil {
			err = c.policies().ClearLimit(c.ctx, h, name)
		}
	}
	return stored(len(had) == 0), cmp.Or(err, c.setLimits(h, limits))
}

func (c *call) deleteParameter() (any, error) {
	if _, err := c.getParameter(); err != nil {
		return nil, err
	}
	var err error
	switch component := c.path["component"]; component {
	case componentOperatorPolicy:
		return operator.delete(c)
	case componentLimits:
		err = c.policies().ClearLimits(c.ctx, limitsOfVhost(c.vhost))
	default:
		err = c.policies().DeleteParameter(c.ctx, policy.Parameter{Vhost: c.vhost, Component: component, Name: c.path["name"]})
	}
	if err == nil {
		c.logChange("deleted the parameter", c.path["component"]+"/"+c.path["name"])
	}
	return noContent, err
}

// readParameter reads a parameter that is stored as it is.
func readParameter(vhost, component, name string, f *fields) (p policy.Parameter, err error) {
	p = policy.Parameter{Vhost: vhost, Component: component, Name: name}
	if !f.has("value") {
		f.refuse("value", "is missing")
	}
	if text, _ := f.values["value"].(string); vhost == "" && name == clusterNameParameter && text == "" {
		f.refuse("value", "must be a text that is not empty")
	}
	p.Value, err = json.Marshal(f.values["value"])
	return p, cmp.Or(f.err, err, p.Check())
}

func describeGlobalParameter(p policy.Parameter) object {
	return object{"name": p.Name, "value": p.Value}
}

func (c *call) listGlobalParameters() (any, error) {
	return listOf(c.policies().Parameters(""), describeGlobalParameter), nil
}

func (c *call) getGlobalParameter() (any, error) {
	p := policy.Parameter{Name: c.path["name"]}
	if p.Value = c.policies().Parameter(p); p.Value == nil {
		return nil, errNotFound
	}
	return describeGlobalParameter(p), nil
}

func (c *call) putGlobalParameter() (any, error) {
	f, err := c.fields()
	if err != nil {
		return nil, err
	}
	created, err := c.setGlobalParameter(c.path["name"], f)
	return stored(created), err
}

func (c *call) setGlobalParameter(name string, f *fields) (created bool, err error) {
	p, err := readParameter("", "", name, f)
	if err == nil {
		created, err = c.policies().SetParameter(c.ctx, p)
	}
	if err == nil {
		c.log.Infof("%q set the global parameter %q", c.by(), name)
	}
	return created, err
}

func (c *call) deleteGlobalParameter() (any, error) {
	err := c.policies().DeleteParameter(c.ctx, policy.Parameter{Name: c.path["name"]})
	if err == nil {
		c.log.Infof("%q deleted the global parameter %q", c.by(), c.path["name"])
	}
	return noContent, err
}

// shownName returns the cluster's name in the API. The global parameter cluster_name replaces that of
// the settings there, and nowhere else.
func (a *API) shownName() string {
	name := a.Cluster.Name
	_ = json.Unmarshal(a.policies().Parameter(policy.Parameter{Name: clusterNameParameter}), &name) // it is a text or absent
	return name
}

func (c *call) putClusterName() (any, error) {
	f, err := c.fields()
	if err != nil {
		return nil, err
	}
	name := f.required("name")
	if f.err != nil || name == "" {
		return nil, cmp.Or(f.err, badRequest("'name' is empty"))
	}
	return noContent, second(c.setGlobalParameter(clusterNameParameter, &fields{values: object{"value": name}}))
}
