package definitions

import (
	"cmp"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/protocols/kafka"
	"github.com/polylog-broker/polylog/viewlayer/quota"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// These lists hold what Kafka's tools can set, apart from topics and ACLs. RabbitMQ ignores them.
// As with a policy, an import replaces the values that the file has.
const (
	groupsSection         = "polylog_group_settings"
	quotasSection         = "polylog_client_quotas"
	brokerSettingsSection = "polylog_broker_settings"
)

func settingsOfGroup(c *api.Call, vhost, name string) (map[string]string, error) {
	set := map[string]string{}
	all, err := c.Groups.Settings(vhost, name)
	for _, s := range all {
		if s.IsSet {
			set[s.Name] = s.Value
		}
	}
	return set, err
}

func exportGroups(c *api.Call, vhost string, sections map[string][]object) error {
	names, err := c.Groups.WithSettings(vhost)
	for i := 0; err == nil && i < len(names); i++ {
		var set map[string]string
		set, err = settingsOfGroup(c, vhost, names[i])
		for _, setting := range c.Groups.Overridden(vhost, names[i]) { // an import would stop the group's members
			leaveOut(sections, "the setting %s of group %q in vhost %q, which its queue overrides", setting, names[i], vhost)
			delete(set, setting)
		}
		sections[groupsSection] = append(sections[groupsSection], object{"vhost": vhost, "name": names[i], "settings": set})
	}
	return err
}

func (im *importing) readGroup(f *api.Fields) (func() error, error) {
	var wanted map[string]string
	vhost, name := im.vhostOf(f), f.Required("name")
	f.Decode("settings", &wanted)
	if name == "" {
		f.Refuse("name", "is empty")
	}
	if f.Err != nil {
		return nil, f.Err
	}
	set, err := settingsOfGroup(im.Call, vhost, name)
	var changes []topic.Change
	for _, setting := range slices.Sorted(maps.Keys(wanted)) {
		if old, isSet := set[setting]; isSet && old == wanted[setting] {
			continue
		}
		change := []topic.Change{{Op: topic.Set, Name: setting, Value: wanted[setting]}}
		// No queue has the empty name, so only the group's queue can be the blocker.
		if refusal := im.Groups.CheckSettings(vhost, name, change); refusal != nil && im.Groups.CheckSettings(vhost, "", change) == nil {
			im.warn("a setting of group %.255q in vhost %.255q was NOT applied: %v", name, vhost, refusal)
			continue
		}
		changes = append(changes, change...)
	}
	if changes == nil {
		return nil, err
	}
	im.countIf(len(set) == 0, "group settings")
	return func() error { return im.Groups.Alter(im.Ctx, vhost, name, changes, false) }, cmp.Or(err, im.Groups.CheckSettings(vhost, name, changes))
}

// exportKafkaSettings adds the settings that belong to no vhost. A quota's user or client_id is
// absent if all share the quota, and null if it is the default for each.
func exportKafkaSettings(c *api.Call, sections map[string][]object) error {
	stored := kafka.StoredSettings(c.Store)
	for _, name := range slices.Sorted(maps.Keys(stored)) {
		sections[brokerSettingsSection] = append(sections[brokerSettingsSection], object{"name": name, "value": stored[name]})
	}
	all, err := c.Quotas.List()
	for _, q := range all {
		o := object{}
		for field, n := range map[string]quota.Name{"user": q.User, "client_id": q.Client} {
			if n.Match == quota.Exact {
				o[field] = n.Text
			} else if n.Match == quota.Default {
				o[field] = nil
			}
		}
		rates := object{}
		for kind, rate := range q.Rates {
			if rate != 0 {
				rates[quota.Names[kind]] = rate
			}
		}
		o["rates"] = rates
		sections[quotasSection] = append(sections[quotasSection], o)
	}
	return err
}

func (im *importing) readQuota(f *api.Fields) (func() error, error) {
	nameOf := func(field string) quota.Name {
		if _, isPresent := f.Values[field]; !isPresent {
			return quota.Name{}
		} else if !f.Has(field) {
			return quota.Name{Match: quota.Default}
		}
		return quota.Name{Match: quota.Exact, Text: f.Text(field)}
	}
	var rates map[string]float64
	var changes []quota.Change
	e := quota.Entity{User: nameOf("user"), Client: nameOf("client_id")}
	f.Decode("rates", &rates)
	for _, name := range slices.Sorted(maps.Keys(rates)) {
		kind := slices.Index(quota.Names[:], name)
		if kind < 0 {
			return nil, api.BadRequest("the quota %.100q is unknown", name)
		}
		changes = append(changes, quota.Change{Kind: quota.Kind(kind), Rate: rates[name]})
	}
	return func() error { return cmp.Or(im.Quotas.Alter(im.Ctx, e, changes), im.Quotas.Refresh()) }, cmp.Or(f.Err, quota.Check(e, changes))
}

func (im *importing) readBrokerSetting(f *api.Fields) (func() error, error) {
	name, value := f.Required("name"), f.Required("value")
	if old, isSet := kafka.StoredSettings(im.Store)[name]; isSet && old == value {
		return nil, f.Err
	}
	op, err := kafka.StoringSetting(im.Store, name, value)
	return func() error { return second(im.Store.Commit(im.Ctx, logstore.Txn{Do: []logstore.Op{op}})) }, cmp.Or(f.Err, err)
}
