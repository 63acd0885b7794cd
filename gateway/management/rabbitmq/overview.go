package rabbitmq

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

// overviewWait bounds each wait for the cluster, because the overview must report a lost majority.
const overviewWait = 2 * time.Second

// These are the keys of Node.Counters. Each protocol P has P_in, P_out, P_bytes_in and P_bytes_out.
var (
	messageNames = []string{
		"publish", "confirm", "return_unroutable", "drop_unroutable", "deliver_get", "deliver", "deliver_no_ack", "get", "get_no_ack",
		"get_empty", "ack", "redeliver",
	}
	churnNames = []string{
		"connection_created", "connection_closed", "channel_created", "channel_closed", "queue_declared", "queue_created", "queue_deleted",
	}
)

func (c *call) overview() (any, error) {
	wait, cancel := context.WithTimeout(c.Ctx, overviewWait)
	defer cancel()
	c.Store.CatchUp(wait) // a failure appears among the problems, and the statistics are then this node's latest
	vhosts := c.Visible()
	sum, err := c.SumQueues(vhosts...)
	if err != nil {
		return nil, err
	}
	var types []object
	for _, name := range exchange.Types() {
		types = append(types, object{"name": string(name), "description": "Exchange of the type " + string(name), "enabled": true})
	}
	totals := object{"queues": sum.Queues, "consumers": sum.Consumers, "exchanges": c.countExchanges(vhosts)}
	own := object{"backlog": sum.Backlog, "problems": []stats.Problem{}}
	o := object{
		"cluster_name": c.shownName(), "node": c.Stats.Cluster.Node, "product_name": api.ProductName, "product_version": c.Version,
		"rabbitmq_version": api.DialectVersion, "management_version": api.DialectVersion, "erlang_version": "0", "erlang_full_version": "0",
		"rates_mode": "basic", "statistics_db_event_queue": 0, "exchange_types": types, "object_totals": totals,
		"message_stats": object{}, "queue_totals": sum.WithDepths(object{}), "polylog": own,
		"disable_stats": false, "enable_queue_totals": false, "is_op_policy_updating_enabled": true, "default_queue_type": "classic",
		"cluster_tags": c.clusterTags(), "node_tags": object{},
	}
	var quotas []vhostquota.Use
	for _, p := range vhosts {
		quotas = append(quotas, c.Router.Quota(p.Vhost()).Uses()...)
	}
	if quotas != nil {
		own["quotas"] = quotas
	}
	if !c.SeesAll() {
		here, elsewhere := c.Stats.Cluster.Clients.Counts(c.By(), ""), c.Stats.CountOnOtherNodes(c.Ctx, c.By(), "")
		totals["connections"], totals["channels"] = here.UserConnections+elsewhere.UserConnections, here.UserChannels+elsewhere.UserChannels
		return o, nil
	}
	own["consumer_timeout_action"] = c.TimeoutAction
	reports := c.Ask(stats.Question{Problems: true, History: c.Query.Get("history") == "true"})
	nodes := sumNodes(reports)
	totals["connections"] = nodes.counts["connection_created"] - nodes.counts["connection_closed"]
	totals["channels"] = nodes.counts["channel_created"] - nodes.counts["channel_closed"]
	o["listeners"], o["message_stats"], o["churn_rates"] = nodes.listeners, nodes.describe("", messageNames...), nodes.describe("", churnNames...)
	own["protocols"], own["nodes"] = nodes.describeProtocols(), nodes.summaries
	if backends := c.Table.Backends(); backends != nil {
		own["login_backends"] = backends.Authorizes()
		own["login_certificates"] = backends.TakesCertificates()
	}
	own["counted_since_ms"] = stats.LatestStart(reports)
	own["fullest_node"] = slices.MinFunc(reports, stats.CompareFreeSpace).Name
	own["time"] = c.Now().UnixMilli() // the web UI compares this with the browser's clock
	var tolerance *stats.Tolerance
	if c.Stats.Cluster.Tolerates != nil {
		wait, cancel := context.WithTimeout(c.Ctx, overviewWait)
		defer cancel()
		tolerance = new(c.Stats.Cluster.Tolerates(wait))
		own["tolerates"] = tolerance
	}
	own["problems"] = stats.ProblemsOf(reports, tolerance)
	if reports[0].History != nil {
		own["history"] = sumHistories(reports)
	}
	return o, nil
}

func (c *call) countExchanges(vhosts []*access.Principal) (n int) {
	for _, p := range vhosts {
		if p.IsUnrestricted() {
			n += c.Router.CountExchanges(p.Vhost())
		} else {
			n += len(c.ExchangesOf(p))
		}
	}
	return n
}

// nodeSums holds the summed statistics of all running nodes. Each node measures its own rates, so
// the sums do not jump when a node joins or leaves.
type nodeSums struct {
	counts, connections  map[string]int64
	rates                map[string]float64
	listeners, summaries []object
}

func sumNodes(reports []stats.Report) nodeSums {
	s := nodeSums{counts: map[string]int64{}, connections: map[string]int64{}, rates: map[string]float64{}, listeners: []object{}}
	for _, r := range slices.SortedFunc(slices.Values(reports), compareNames) {
		n := &r.Node
		if r.Err != nil {
			s.summaries = append(s.summaries, object{"name": r.Name, "running": false})
			continue
		}
		s.summaries = append(s.summaries, object{
			"name": r.Name, "running": true, "leader": n.Leads, "mem_used": n.MemoryUsed, "mem_limit": n.MemoryMax,
			"disk_used": n.DiskUsed, "disk_free": n.Disk.Free, "disk_free_limit": n.Disk.Min,
		})
		for _, l := range n.Listeners {
			hasTLS := strings.HasSuffix(l.Protocol, "/ssl") || strings.HasSuffix(l.Protocol, "_tls") || strings.HasPrefix(l.Protocol, "https")
			s.listeners = append(s.listeners, object{"node": r.Name, "protocol": l.Protocol, "ip_address": l.Host, "port": l.Port, "tls": hasTLS})
		}
		for name, count := range n.Counters {
			s.counts[name] += count
			s.rates[name] += max(r.Rates[name], 0)
		}
		for protocol, count := range n.Connections {
			s.connections[protocol] += count
		}
	}
	return s
}

// describe returns the counters whose names start with a prefix, with their rates.
func (s nodeSums) describe(prefix string, names ...string) object {
	o := object{}
	for _, name := range names {
		stats.WithRate(o, name, s.counts[prefix+name], s.rates[prefix+name])
	}
	return o
}

func (s nodeSums) describeProtocols() object {
	all := object{}
	for protocol, connections := range s.connections {
		o := s.describe(protocol+"_", "in", "out", "bytes_in", "bytes_out")
		o["connections"], all[protocol] = connections, o
	}
	return all
}

// sumHistories aligns the series of the nodes at their ends, so their clocks do not matter.
func sumHistories(reports []stats.Report) object {
	o := object{"step_ms": stats.SampleStep.Milliseconds(), "until": reports[0].Until.UnixMilli()}
	sums := map[string][]float64{}
	fullest := slices.Clone(slices.MinFunc(reports, stats.CompareFreeSpace).History["disk_used"]) // clone the history, because the summing modifies it
	for i, r := range reports {
		for name, series := range r.History {
			if name == "backlog" && i > 0 {
				continue // every node reports this series for the whole cluster
			}
			sum := sums[name]
			if len(sum) < len(series) {
				sum, series = series, sum
			}
			for j, v := range series {
				sum[len(sum)-len(series)+j] += v
			}
			sums[name] = sum
		}
	}
	sums["fullest_disk_used"] = api.OrEmpty(fullest)
	for name, series := range sums {
		for i := range series {
			series[i] = stats.RoundRate(series[i])
		}
		o[name] = series
	}
	return o
}

func (c *call) clusterName() (any, error) { return object{"name": c.shownName()}, nil }

func compareNames(a, b stats.Report) int { return strings.Compare(a.Name, b.Name) }
