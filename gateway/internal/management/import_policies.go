package management

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

func (im *importing) readPolicy(f *fields) (func() error, error) {
	return im.readPolicyOf(ordinary, im.vhostOf(f), f.required("name"), f)
}

// readPolicyOf returns what stores a policy. applyPolicies applies all of them together.
func (im *importing) readPolicyOf(k policyKind, vhost, name string, f *fields) (func() error, error) {
	p, err := k.read(vhost, name, f)
	if err == nil {
		err = im.policies().Check(p)
	}
	if err != nil {
		return nil, err
	}
	if warning := unservedKeys(p); warning != "" {
		im.warn("%s", warning)
	}
	if limit, has := p.Definition.Get("delivery-limit"); has {
		n, _ := limit.Int()
		im.hasDeliveryLimit = im.hasDeliveryLimit || n >= 0
	}
	im.inFile[vhost] = append(im.inFile[vhost], p)
	return func() error { return second(im.policies().Store(im.ctx, p)) }, nil
}

func (im *importing) applyPolicies() error {
	for _, vhost := range slices.Sorted(maps.Keys(im.inFile)) {
		if err := im.policies().Apply(im.ctx, vhost); err != nil {
			return err
		}
	}
	return nil
}

func (im *importing) readParameter(f *fields) (func() error, error) {
	vhost, component, name := im.vhostOf(f), f.required("component"), f.required("name")
	if component == componentOperatorPolicy || component == componentLimits {
		value, err := valueFields(f)
		switch {
		case err != nil || f.err != nil:
			return nil, cmp.Or(f.err, err)
		case component == componentLimits:
			return im.readLimits(limitsOfVhost(vhost), value.values)
		}
		return im.readPolicyOf(operator, vhost, name, value)
	}
	p, err := readParameter(vhost, component, name, f)
	im.warn("the %.100s %.255q of vhost %.255q does NOT run here, and is only kept for the export", component, name, vhost)
	return func() error { return second(im.policies().SetParameter(im.ctx, p)) }, err
}

// limitsField returns the limits of a user or vhost. RabbitMQ writes those of a vhost also as a list
// of objects.
func limitsField(f *fields) object {
	entries, isList := f.values["limits"].([]any)
	if !isList {
		return f.object("limits")
	}
	limits := object{}
	for _, entry := range entries {
		o, isObject := entry.(object)
		if !isObject {
			f.refuse("limits", "must be an object")
		}
		maps.Copy(limits, o)
	}
	return limits
}

func (im *importing) readLimits(h policy.Holder, o object) (func() error, error) {
	limits, err := readLimits(h, o)
	if most, has := limits[policy.MaxQueues]; has {
		im.queuesMax[h.Name] = most
	}
	return func() error { return im.setLimits(h, limits) }, err
}

// withLimits adds the limits of an entry to what applies the entry, which may be nil.
func (im *importing) withLimits(h policy.Holder, f *fields, apply func() error, err error) (func() error, error) {
	limits := limitsField(f)
	if err = cmp.Or(err, f.err); err != nil || len(limits) == 0 {
		return apply, err
	}
	setLimits, err := im.readLimits(h, limits)
	if apply == nil {
		return setLimits, err
	}
	return func() error {
		if err := apply(); err != nil {
			return err
		}
		return setLimits()
	}, err
}

// checkQueueLimits refuses a file whose new queues would exceed the limit of a vhost.
func (im *importing) checkQueueLimits() error {
	for _, vhost := range slices.Sorted(maps.Keys(im.newQueues)) {
		most, limited := im.queuesMax[vhost]
		if !limited {
			most, limited = im.policies().Limit(limitsOfVhost(vhost), policy.MaxQueues)
		}
		if !limited || most < 0 {
			continue
		}
		added := im.newQueues[vhost]
		if exceeds, err := im.Topics.HasDeclared(vhost, most-added+1); err != nil || exceeds {
			return cmp.Or(err, badRequest("queues: %d new queues would exceed the limit of %d in vhost %q", added, most, vhost))
		}
	}
	return nil
}

func (im *importing) readGlobalParameter(f *fields) (func() error, error) {
	p, err := readParameter("", "", f.required("name"), f)
	switch p.Name {
	case "internal_cluster_id", "imported_definition_hash": // they describe the cluster that wrote the file
		return nil, f.err
	case "mqtt_default_vhosts", "mqtt_port_to_vhost_mapping":
		im.warn("the global parameter %s has NO effect: an MQTT client names its vhost in its login, as VHOST:USER", p.Name)
	}
	return func() error { return second(im.policies().SetParameter(im.ctx, p)) }, err
}

// noteQuorumQueue notes what decides on the warnings about a queue's delivery limit.
func (im *importing) noteQuorumQueue(d queue.Declaration) {
	v, _ := d.Arguments.Get("x-delivery-limit")
	if limit, has := v.Int(); has {
		im.hasDeliveryLimit = im.hasDeliveryLimit || limit >= 0
	} else if !slices.Contains(im.previewOf(d.Namespace).Match(policy.Quorum, d.Name).Keys(), "delivery-limit") {
		im.defaultLimits++
	}
}

// previewOf returns the policies that the file has for a vhost. They are read before its queues.
func (im *importing) previewOf(vhost string) *policy.Set {
	if im.previews[vhost] == nil {
		im.previews[vhost] = policy.Preview(im.inFile[vhost])
	}
	return im.previews[vhost]
}

// warnOfDeliveryLimits names the differences to the release of RabbitMQ that wrote the file.
func (im *importing) warnOfDeliveryLimits(file *fields) {
	release := cmp.Or(file.text("rabbitmq_version"), file.text("rabbit_version"))
	var major, minor int
	if _, err := fmt.Sscanf(release, "%d.%d", &major, &minor); err != nil || file.text("product_name") == productName {
		return
	}
	if major < 4 && im.defaultLimits > 0 {
		im.warn("%d quorum queues have no delivery limit, and get that of RabbitMQ 4: a message that fails more than 20 times is "+
			"dropped or dead-lettered; a policy with delivery-limit -1 keeps it, as RabbitMQ %d.%d does", im.defaultLimits, major, minor)
	}
	if (im.hasDeliveryLimit || major >= 4 && im.defaultLimits > 0) && (major < 4 || major == 4 && minor < 3) {
		im.warn("basic.nack does NOT count towards a delivery limit here, as in RabbitMQ 4.3 and unlike %d.%d: "+
			"a consumer that relies on the limit must use basic.reject", major, minor)
	}
}
