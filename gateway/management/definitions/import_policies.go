package definitions

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

func (im *importing) readPolicy(f *api.Fields) (func() error, error) {
	return im.readPolicyOf(false, im.vhostOf(f), f.Required("name"), f)
}

// readPolicyOf returns the reader for one kind of policy. applyPolicies applies all stored policies
// together.
func (im *importing) readPolicyOf(isOperator bool, vhost, name string, f *api.Fields) (func() error, error) {
	p, err := ReadPolicy(isOperator, vhost, name, f)
	if err == nil {
		err = im.Policies().Check(p)
	}
	if err != nil {
		return nil, err
	}
	names := namesIn(im.policyNames, policyKind{vhost, isOperator}, func(p policy.Policy) string { return p.Name },
		func() []policy.Policy { return im.Policies().List(vhost, isOperator) })
	if !names[name] && len(names) >= policy.PerVhostMax {
		im.warn("the %s %.255q in vhost %.255q was NOT imported: a vhost can have at most %d", p.Title(), name, vhost, policy.PerVhostMax)
		return nil, nil
	}
	im.countIf(!names[name], "policies")
	names[name] = true
	if warning := UnservedKeys(p); warning != "" {
		im.warn("%s", warning)
	}
	if limit, has := p.Definition.Get("delivery-limit"); has {
		n, _ := limit.Int()
		im.hasDeliveryLimit = im.hasDeliveryLimit || n >= 0
	}
	im.inFile[vhost] = append(im.inFile[vhost], p)
	return func() error { return second(im.Policies().Store(im.Ctx, p)) }, nil
}

// policyKind identifies either the policies or the operator policies of a vhost.
type policyKind struct {
	vhost      string
	isOperator bool
}

// namesIn returns one of the sets of names. A new set begins with the objects that are stored.
func namesIn[K comparable, T any](sets map[K]map[string]bool, key K, nameOf func(T) string, stored func() []T) map[string]bool {
	if sets[key] == nil {
		sets[key] = map[string]bool{}
		for _, each := range stored() {
			sets[key][nameOf(each)] = true
		}
	}
	return sets[key]
}

func (im *importing) applyPolicies() error {
	for _, vhost := range slices.Sorted(maps.Keys(im.inFile)) {
		if err := im.Policies().Apply(im.Ctx, vhost); err != nil {
			return err
		}
	}
	return nil
}

func (im *importing) readParameter(f *api.Fields) (func() error, error) {
	vhost, component, name := im.vhostOf(f), f.Required("component"), f.Required("name")
	if component == ComponentOperatorPolicy || component == ComponentLimits {
		value, err := ValueFields(f)
		switch {
		case err != nil || f.Err != nil:
			return nil, cmp.Or(f.Err, err)
		case component == ComponentLimits:
			return im.readLimits(LimitsOfVhost(vhost), value.Values)
		}
		return im.readPolicyOf(true, vhost, name, value)
	}
	p, err := ReadParameter(vhost, component, name, f)
	if err == nil && links.IsComponent(component) {
		im.readLink(p)
		return nil, nil
	}
	im.warn("the %.100s %.255q of vhost %.255q does NOT run here, and is only kept for the export", component, name, vhost)
	return func() error { return second(im.Policies().SetParameter(im.Ctx, p)) }, err
}

// limitsField returns the limits of a user or vhost. RabbitMQ writes those of a vhost also as a
// list of objects.
func limitsField(f *api.Fields) object {
	entries, isList := f.Values["limits"].([]any)
	if !isList {
		return f.Object("limits")
	}
	limits := object{}
	for _, entry := range entries {
		o, isObject := entry.(object)
		if !isObject {
			f.Refuse("limits", "must be an object")
		}
		maps.Copy(limits, o)
	}
	return limits
}

// readLimits returns what sets limits. A limit on queues that does not raise the stored one waits
// for setQueueLimits, because it does not apply to the file's own queues.
func (im *importing) readLimits(h policy.Holder, o object) (func() error, error) {
	for name := range o {
		makeWhole(o, name)
	}
	limits, err := ReadLimits(h, o)
	if most, has := limits[policy.MaxQueues]; has {
		im.queuesMax[h.Name] = most
		if stored, isSet := im.Policies().Limit(h, policy.MaxQueues); most >= 0 && (!isSet || stored < 0 || most < stored) {
			delete(limits, policy.MaxQueues)
		}
	}
	return func() error { return SetLimits(im.Call, h, limits) }, err
}

func (im *importing) setQueueLimits() error {
	for _, vhost := range slices.Sorted(maps.Keys(im.queuesMax)) {
		if err := SetLimits(im.Call, LimitsOfVhost(vhost), map[string]int64{policy.MaxQueues: im.queuesMax[vhost]}); err != nil {
			return err
		}
	}
	return nil
}

// withLimits extends an entry's step, which may be nil, so that it also sets the entry's limits.
func (im *importing) withLimits(h policy.Holder, f *api.Fields, apply func() error, err error) (func() error, error) {
	limits := limitsField(f)
	if err = cmp.Or(err, f.Err); err != nil || len(limits) == 0 {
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

// checkQueueLimits refuses a file whose new queues would exceed the limit of a vhost. As in
// RabbitMQ, a limit that only comes with the file does not apply to the file's queues: it may have
// been set after they were declared.
func (im *importing) checkQueueLimits() error {
	for _, vhost := range slices.Sorted(maps.Keys(im.newQueues)) {
		added := im.newQueues[vhost]
		exceeds := func(most int64, isSet bool) (bool, error) {
			if !isSet || most < 0 {
				return false, nil
			}
			return im.Topics.HasDeclared(vhost, most-added+1)
		}
		stored, isStored := im.Policies().Limit(LimitsOfVhost(vhost), policy.MaxQueues)
		most, isInFile := im.queuesMax[vhost]
		exceedsStored, storedErr := exceeds(stored, isStored)
		exceedsOwn, err := exceeds(most, isInFile)
		switch {
		case cmp.Or(storedErr, err) != nil:
			return cmp.Or(storedErr, err)
		case exceedsStored && (exceedsOwn || !isInFile):
			return queueLimitError{api.BadRequest("queues: %d new queues would exceed the limit of %d in vhost %q", added, stored, vhost)}
		case exceedsOwn:
			im.warn("the vhost %.255q has more queues than its limit of %d, so clients CANNOT declare new ones", vhost, most)
		}
	}
	return nil
}

// queueLimitError means that the new queues of a valid file would exceed a vhost's limit.
type queueLimitError struct{ error }

func (e queueLimitError) Unwrap() error { return e.error }

// LacksSpace reports whether an import has failed only because of a full disk or a quota.
func LacksSpace(err error) bool {
	return errtype.Is[*logstore.DiskFullError](err) || errtype.Is[*vhostquota.Error](err) ||
		errtype.Is[*queue.LimitError](err) || errtype.Is[queueLimitError](err)
}

func (im *importing) readGlobalParameter(f *api.Fields) (func() error, error) {
	p, err := ReadParameter("", "", f.Required("name"), f)
	switch p.Name {
	case "internal_cluster_id", "imported_definition_hash": // these parameters describe the cluster that wrote the file
		return nil, f.Err
	case "mqtt_default_vhosts", "mqtt_port_to_vhost_mapping":
		im.warn("the global parameter %s has NO effect: an MQTT client names its vhost in its login, as VHOST:USER", p.Name)
	}
	return func() error { return second(im.Policies().SetParameter(im.Ctx, p)) }, err
}

// noteQuorumQueue records whether a queue sets a delivery limit itself, or gets the default limit.
// The import's warnings about delivery limits depend on both.
func (im *importing) noteQuorumQueue(d queue.Declaration) {
	v, _ := d.Arguments.Get("x-delivery-limit")
	if limit, has := v.Int(); has {
		im.hasDeliveryLimit = im.hasDeliveryLimit || limit >= 0
	} else if !slices.Contains(im.previewOf(d.Namespace).Match(policy.Quorum, d.Name).Keys(), "delivery-limit") {
		im.defaultLimits++
	}
}

// previewOf returns the file's policies for a vhost. Policies are read before queues.
func (im *importing) previewOf(vhost string) *policy.Set {
	if im.previews[vhost] == nil {
		im.previews[vhost] = policy.Preview(im.inFile[vhost])
	}
	return im.previews[vhost]
}

// warnOfDeliveryLimits warns about the differences in delivery limits from the RabbitMQ release
// that wrote the file.
func (im *importing) warnOfDeliveryLimits(file *api.Fields) {
	release := cmp.Or(file.Text("rabbitmq_version"), file.Text("rabbit_version"))
	var major, minor int
	if _, err := fmt.Sscanf(release, "%d.%d", &major, &minor); err != nil || file.Text("product_name") == api.ProductName {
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
