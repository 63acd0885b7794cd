package management

import (
	"strconv"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
)

// dialectVersion is the release of RabbitMQ whose API is served. Tools choose their calls by it.
const dialectVersion = "4.2.0"

func (c *call) overview() (any, error) {
	vhosts := c.visible()
	sum, err := c.sumQueues(vhosts...)
	if err != nil {
		return nil, err
	}
	totals := object{"queues": sum.queues, "consumers": sum.consumers, "exchanges": len(c.exchangesOf(vhosts...))}
	var types []object
	for _, name := range exchange.Types() {
		types = append(types, object{"name": string(name), "enabled": true})
	}
	o := object{
		"cluster_name": c.Cluster.Name, "node": c.Cluster.Node, "product_name": "Polylog", "product_version": c.Version,
		"rabbitmq_version": dialectVersion, "management_version": dialectVersion, "erlang_version": "0", "erlang_full_version": "0",
		"exchange_types": types, "object_totals": totals, "message_stats": object{},
		"queue_totals": c.rates.add(object{}, "totals "+c.by(), c.Now(), sum.depths()),
	}
	if c.seesAll() {
		c.addNodeTotals(o, totals)
	}
	return o, nil
}

// addNodeTotals adds the figures of the running nodes to the overview.
func (c *call) addNodeTotals(o, totals object) {
	var connections, channels int64
	listeners, stats := []object{}, object{}
	counts, rates := map[string]int64{}, map[string]float64{}
	for _, r := range c.ask(question{}) {
		connections, channels = connections+r.Node.Connections, channels+r.Node.Channels
		for _, l := range r.Node.Listeners {
			listeners = append(listeners, object{"node": r.name, "protocol": l.Protocol, "ip_address": l.Host, "port": l.Port})
		}
		for name, n := range r.Node.Messages {
			counts[name] += n
		}
		// Each process has its own samples, so a node that comes or goes makes no leap in a rate.
		for name, rate := range c.rates.measure("node "+r.name+" "+strconv.Itoa(r.Node.PID), c.Now(), r.Node.Messages) {
			rates[name] += max(rate, 0)
		}
	}
	for name, n := range counts {
		stats[name] = n
	}
	for name, rate := range rates {
		stats[name+"_details"] = object{"rate": rate}
	}
	totals["connections"], totals["channels"], o["listeners"], o["message_stats"] = connections, channels, listeners, stats
}

func (c *call) clusterName() (any, error) { return object{"name": c.Cluster.Name}, nil }

// featureFlags lists the flags of RabbitMQ whose features the broker has. None can be switched.
func (c *call) featureFlags() (any, error) {
	return listOf([][2]string{
		{"implicit_default_bindings", "Every queue is bound to the default exchange"},
		{"quorum_queue", "Queues of the type quorum"},
		{"stream_queue", "Queues of the type stream"},
		{"virtual_host_metadata", "Descriptions and tags of vhosts"},
	}, func(flag [2]string) object {
		return object{"name": flag[0], "desc": flag[1], "doc_url": "", "state": "enabled", "stability": "required", "provided_by": "polylog"}
	}), nil
}

func describeNode(r report) object {
	n := r.Node
	if r.err != nil {
		return object{"name": r.name, "type": "disc", "running": false}
	}
	return object{
		"name": r.name, "type": "disc", "running": true, "being_drained": n.Draining, "partitions": []string{},
		"uptime": n.UptimeMillis, "os_pid": strconv.Itoa(n.PID), "processors": n.Processors,
		"fd_used": n.FilesUsed, "fd_total": n.FilesMax, "mem_used": n.MemoryUsed, "mem_limit": n.MemoryMax, "mem_alarm": n.MemoryAlarm,
		"disk_free": n.Disk.Free, "disk_free_limit": n.Disk.Min, "disk_free_alarm": n.Disk.Alarm,
		"run_queue": 0, "proc_used": 0, "proc_total": 0, "enabled_plugins": []string{},
	}
}

func (c *call) listNodes() (any, error) {
	return listOf(c.ask(question{Files: true}), describeNode), nil
}

func (c *call) getNode() (any, error) {
	for _, r := range c.ask(question{Files: true}) {
		if r.name == c.path["node"] {
			return describeNode(r), nil
		}
	}
	return nil, errNotFound
}
