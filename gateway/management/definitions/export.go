package definitions

import (
	"cmp"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/feed"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// reservedPrefix is the prefix of the queue and exchange names that only a broker may use.
const reservedPrefix = "amq."

// Export returns the definitions of all vhosts, or those of one without users and permissions.
func Export(c *api.Call) (any, error) {
	sections := map[string][]object{"parameters": {}, "policies": {}, "queues": {}, "exchanges": {}, "bindings": {}}
	if c.Vhost == "" {
		exportAccess(c, sections)
		exportOwnSections(c, sections)
		if err := exportKafkaSettings(c, sections); err != nil {
			return nil, err
		}
	}
	for _, p := range c.Visible() {
		sections["parameters"] = append(sections["parameters"], ParametersOf(c.Broker, p.Vhost())...)
		for _, made := range c.Policies().List(p.Vhost(), false) {
			sections["policies"] = append(sections["policies"], DescribePolicy(made))
		}
		exportPausedLinks(c, p.Vhost(), sections)
		if err := cmp.Or(exportTopology(c, p, sections), exportGroups(c, p.Vhost(), sections), exportSchemas(c, p.Vhost(), sections)); err != nil {
			return nil, err
		}
	}
	if warnings := exportWarnings(c); warnings != nil {
		sections[warningsSection] = warnings
	}
	o := object{
		"rabbit_version": api.DialectVersion, "rabbitmq_version": api.DialectVersion, "product_name": api.ProductName, "product_version": c.Version,
	}
	for name, entries := range sections {
		for _, entry := range entries {
			if c.Vhost != "" {
				delete(entry, "vhost")
			}
		}
		o[name] = entries
	}
	return o, nil
}

// exportAccess fills RabbitMQ's lists of users and permissions. It omits the users of the settings
// file, whose passwords are not in the table. It also omits the grants of principals that are not
// users, which RabbitMQ would reject.
func exportAccess(c *api.Call, sections map[string][]object) {
	for _, name := range []string{"users", "vhosts", "permissions", "topic_permissions", "global_parameters"} {
		sections[name] = []object{}
	}
	exported := map[string]bool{}
	for _, u := range c.Table.Users() {
		exported[u.Name] = !u.Fixed
		if !u.Fixed {
			sections["users"] = append(sections["users"], UserDefinition(c.Broker, u))
		}
	}
	for _, p := range c.Policies().Parameters("") {
		sections["global_parameters"] = append(sections["global_parameters"], DescribeGlobalParameter(p))
	}
	for _, v := range c.Table.Vhosts() {
		sections["vhosts"] = append(sections["vhosts"], VhostDefinition(v))
	}
	for _, p := range c.Table.Permissions("", "") {
		if exported[p.User] {
			sections["permissions"] = append(sections["permissions"], DescribePermission(p))
		}
	}
	for _, p := range c.Table.TopicPermissions("", "") {
		if exported[p.User] {
			sections["topic_permissions"] = append(sections["topic_permissions"], DescribeTopicPermission(p))
		}
	}
}

// isDeclared reports whether a topic is a queue or stream that an AMQP client could declare again.
func isDeclared(t *topic.Topic) bool {
	return t.Owner == "" && t.IsDeclared() && !strings.HasPrefix(t.Name, reservedPrefix) && queue.PurposeOf(t) != feed.Purpose
}

func exportTopology(c *api.Call, p *access.Principal, sections map[string][]object) error {
	topics, err := c.QueuesOf(p)
	if err != nil {
		return err
	}
	exported := map[string]bool{}
	bound := exportTopics(c, topics, exportPairings(c, p.Vhost(), sections), sections)
	for _, t := range slices.DeleteFunc(topics, func(t *topic.Topic) bool { return !isDeclared(t) }) {
		table, err := queue.ArgumentsOf(t)
		if err != nil {
			return err
		}
		// Without its type, a classic queue would get the default type of the vhost that imports it.
		arguments := api.DescribeTable(table)
		if arguments[argQueueType] == nil {
			arguments[argQueueType] = "classic"
		}
		exported[t.Name] = true
		exportQueueSettings(c, t, sections)
		sections["queues"] = append(sections["queues"], object{
			"name": t.Name, "vhost": t.Namespace, "durable": t.Durable, "auto_delete": t.AutoDelete, "arguments": arguments,
		})
	}
	for _, d := range c.ExchangesOf(p) {
		if !exchange.IsPredeclared(d.Name) {
			sections["exchanges"] = append(sections["exchanges"], DescribeExchange(d))
		}
	}
	for _, b := range c.Router.Bindings(p.Vhost()) {
		if b.ToExchange || exported[b.Destination] {
			sections["bindings"] = append(sections["bindings"], bindingDefinition(b))
		} else if bound[b.Destination] {
			sections[topicBindingsSection] = append(sections[topicBindingsSection], bindingDefinition(b))
		}
	}
	return nil
}
