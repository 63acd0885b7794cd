package management

import (
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// reservedPrefix begins the names that only a broker may give to queues and exchanges.
const reservedPrefix = "amq."

// productName tells the broker's own definitions files from RabbitMQ's.
const productName = "Polylog"

// export answers with the definitions of all vhosts, or with the topology and policies of one.
func (c *call) export() (any, error) {
	sections := map[string][]object{"parameters": {}, "policies": {}, "queues": {}, "exchanges": {}, "bindings": {}}
	if c.vhost == "" {
		c.exportAccess(sections)
		c.exportOwnSections(sections)
	}
	for _, p := range c.visible() {
		sections["parameters"] = append(sections["parameters"], c.parametersOf(p.Vhost())...)
		for _, made := range c.policies().List(p.Vhost(), false) {
			sections["policies"] = append(sections["policies"], describePolicy(made))
		}
		if err := c.exportTopology(p, sections); err != nil {
			return nil, err
		}
	}
	o := object{
		"rabbit_version": DialectVersion, "rabbitmq_version": DialectVersion, "product_name": productName, "product_version": c.Version,
	}
	for name, entries := range sections {
		for _, entry := range entries {
			if c.vhost != "" {
				delete(entry, "vhost")
			}
		}
		o[name] = entries
	}
	return o, nil
}

// exportAccess fills RabbitMQ's lists. It leaves out the users of the settings, whose passwords the
// table does not have, and the grants of principals that are no users, which RabbitMQ would refuse.
func (c *call) exportAccess(sections map[string][]object) {
	for _, name := range []string{"users", "vhosts", "permissions", "topic_permissions", "global_parameters"} {
		sections[name] = []object{}
	}
	exported := map[string]bool{}
	for _, u := range c.table.Users() {
		if exported[u.Name] = !u.Fixed; !u.Fixed {
			sections["users"] = append(sections["users"], c.userDefinition(u))
		}
	}
	for _, p := range c.policies().Parameters("") {
		sections["global_parameters"] = append(sections["global_parameters"], describeGlobalParameter(p))
	}
	for _, v := range c.table.Vhosts() {
		sections["vhosts"] = append(sections["vhosts"], vhostDefinition(v))
	}
	for _, p := range c.table.Permissions("", "") {
		if exported[p.User] {
			sections["permissions"] = append(sections["permissions"], describePermission(p))
		}
	}
	for _, p := range c.table.TopicPermissions("", "") {
		if exported[p.User] {
			sections["topic_permissions"] = append(sections["topic_permissions"], describeTopicPermission(p))
		}
	}
}

// isDeclared reports whether a topic is a queue or stream that an AMQP client could declare again.
func isDeclared(t *topic.Topic) bool {
	return t.Owner == "" && t.IsDeclared() && !strings.HasPrefix(t.Name, reservedPrefix)
}

func (c *call) exportTopology(p *access.Principal, sections map[string][]object) error {
	topics, err := c.queuesOf(p)
	if err != nil {
		return err
	}
	exported := map[string]bool{}
	for _, t := range slices.DeleteFunc(topics, func(t *topic.Topic) bool { return !isDeclared(t) }) {
		table, err := queue.ArgumentsOf(t)
		if err != nil {
			return err
		}
		// Without its type, a classic queue would get the default type of the vhost that imports it.
		arguments := describeTable(table)
		if arguments[argQueueType] == nil {
			arguments[argQueueType] = "classic"
		}
		exported[t.Name] = true
		sections["queues"] = append(sections["queues"], object{
			"name": t.Name, "vhost": t.Namespace, "durable": t.Durable, "auto_delete": t.AutoDelete, "arguments": arguments,
		})
	}
	for _, d := range c.exchangesOf(p) {
		if !exchange.IsPredeclared(d.Name) {
			sections["exchanges"] = append(sections["exchanges"], describeExchange(d))
		}
	}
	for _, b := range c.Router.Bindings(p.Vhost()) {
		if b.ToExchange || exported[b.Destination] {
			sections["bindings"] = append(sections["bindings"], bindingDefinition(b))
		}
	}
	return nil
}
