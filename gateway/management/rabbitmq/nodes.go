package rabbitmq

import (
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/web/api"
)

func describeNode(r stats.Report) object {
	n := r.Node
	if r.Err != nil {
		return object{"name": r.Name, "type": "disc", "running": false}
	}
	sockets := int64(len(n.Listeners))
	for _, count := range n.Connections {
		sockets += count
	}
	o := object{
		"name": r.Name, "type": "disc", "running": true, "being_drained": n.Draining, "partitions": []string{},
		"uptime": n.UptimeMillis, "os_pid": strconv.Itoa(n.PID), "processors": n.Processors, "rates_mode": "basic",
		"fd_used": n.FilesUsed, "fd_total": n.FilesMax, "mem_used": n.MemoryUsed, "mem_limit": n.MemoryMax, "mem_alarm": n.MemoryAlarm,
		"disk_free": n.Disk.Free, "disk_free_limit": n.Disk.Min, "disk_free_alarm": n.Disk.Alarm,
		"rabbitmq_version": api.DialectVersion, "erlang_version": "0", "erlang_full_version": "0",
		"run_queue": 0, "enabled_plugins": []string{}, "sockets_used": sockets, "sockets_total": n.FilesMax,
		"proc_used": n.Goroutines, "proc_total": math.MaxInt32, // Go has no such limit, but monitoring checks divide by this value
	}
	for _, name := range churnNames {
		stats.WithRate(o, name, n.Counters[name], r.Rates[name])
	}
	return o
}

func (c *call) listNodes() (any, error) {
	return api.ListOf(c.Ask(stats.Question{Files: true}), describeNode), nil
}

// findNode returns the report of the node that the path names. Monitoring scripts ask for
// rabbit@NAME, where NAME is the host that they call, so that name means this node.
func (c *call) findNode() (stats.Report, error) {
	question := stats.Question{Files: true}
	name, isRabbits := strings.CutPrefix(c.Path["node"], "rabbit@")
	reports := c.Ask(question)
	if i := slices.IndexFunc(reports, func(r stats.Report) bool { return r.Name == c.Path["node"] || r.Name == name }); i >= 0 {
		return reports[i], nil
	}
	if called := (&url.URL{Host: c.Request.Host}).Hostname(); isRabbits && strings.HasPrefix(called+".", name+".") {
		return c.Stats.Report(question), nil
	}
	return stats.Report{}, api.ErrNotFound
}

func (c *call) getNode() (any, error) {
	r, err := c.findNode()
	return describeNode(r), err
}

// erlangMemory are the parts into which RabbitMQ divides its memory. Some tools need every one.
var erlangMemory = []string{
	"connection_readers", "connection_writers", "connection_channels", "connection_other", "queue_procs", "quorum_queue_procs",
	"quorum_queue_dlx_procs", "stream_queue_procs", "stream_queue_replica_reader_procs", "stream_queue_coordinator_procs",
	"plugins", "metadata_store", "other_proc", "metrics", "mgmt_db", "mnesia", "quorum_ets", "metadata_store_ets", "other_ets",
	"binary", "msg_index", "code", "atom", "allocated_unused", "reserved_unallocated",
}

func (c *call) getNodeMemory() (any, error) {
	r, err := c.findNode()
	if err != nil || r.Err != nil {
		return object{"memory": "not_available"}, err
	}
	used := r.Node.MemoryUsed
	memory := object{"other_system": used, "strategy": "allocated", "total": object{"rss": used, "allocated": used, "erlang": used}}
	for _, name := range erlangMemory {
		memory[name] = 0
	}
	return object{"memory": memory}, nil
}
