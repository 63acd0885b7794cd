package server

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/problem"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

func (g *Gateway) vhostNames() (names []string) {
	for _, v := range g.views.logins.Table().Vhosts() {
		names = append(names, v.Name)
	}
	slices.Sort(names)
	return names
}

func (g *Gateway) quotaOf(vhost string) vhostquota.Vhost { return g.views.topics.Quotas().Of(vhost) }

// measureVhosts returns the round that measures stored bytes, so that the overview need not read
// the disk. Quotas are enforced without it.
func (g *Gateway) measureVhosts() round {
	var cost tick.Cost
	return func(ctx context.Context) (time.Duration, error) {
		began, names := time.Now(), g.vhostNames()
		g.views.topics.Quotas().KeepOnly(names)
		for _, name := range names {
			g.quotaOf(name).Measure(ctx, vhostquota.Bytes)
		}
		return max(surveyRest*cost.After(time.Since(began)), problemStep), nil
	}
}

// findFullQuotas reports the quotas that are exhausted or nearly so. They are only warnings,
// because one vhost must not make the whole broker count as unhealthy.
func (g *Gateway) findFullQuotas(l *problemList) {
	for _, name := range g.vhostNames() {
		quota := g.quotaOf(name)
		for _, u := range quota.Uses() {
			if u.State == vhostquota.StateOK || u.Used == 0 { // a limit of 0 turns a feature off
				continue
			}
			facts := problem.Facts{Vhost: name, Detail: fmt.Sprintf("%s (%d of %d)", u.Name, u.Used, u.Limit)}
			if u.Name == vhostquota.Bytes.LimitName() {
				facts.Detail += g.largestPart(name, u.Used)
			}
			if u.State == vhostquota.StateReached {
				l.report("quota-reached", facts)
			} else {
				l.report("quota", facts)
			}
		}
	}
}

// largestPart returns a sentence that names the largest part of a vhost's stored bytes.
func (g *Gateway) largestPart(vhost string, bytes int64) string {
	sizes := g.quotaOf(vhost).TopicBytes()
	name, most := largest(slices.Sorted(maps.Keys(sizes)), func(name string) int64 { return sizes[name] })
	for _, size := range sizes {
		bytes -= size
	}
	if bytes > most {
		return ". Delayed or retained messages take the most; 'polylog exchange purge' removes those of a deleted exchange"
	}
	text := fmt.Sprintf(". Its largest queue or topic is %q", name)
	if t, err := g.views.topics.Find(vhost, name); err == nil && t.Compacts() {
		text += ", which tombstones and a lower max.compaction.lag.ms may shrink"
	}
	return text
}

func largest(names []string, size func(string) int64) (name string, most int64) {
	for _, candidate := range names {
		if n := size(candidate); n > most {
			name, most = candidate, n
		}
	}
	return name, most
}

// largestUser returns a sentence that names the vhost that uses most of a shared limit, or "".
func (g *Gateway) largestUser(unit string, use func(vhost string) int64) string {
	if names := g.vhostNames(); len(names) > 1 {
		if name, most := largest(names, use); most > 0 {
			return fmt.Sprintf(" The largest user is the vhost %q, with %d %s.", name, most, unit)
		}
	}
	return ""
}

func (g *Gateway) largestDiskUser() string {
	return g.largestUser("MiB", func(vhost string) int64 { return g.quotaOf(vhost).Used(vhostquota.Bytes) >> 20 })
}

// largestMemoryUser is like largestUser, for memory. It counts objects, because memory is measured
// only for the whole process.
func (g *Gateway) largestMemoryUser() string {
	return g.largestUser("queues, partitions, groups, committed offsets, producers and sessions", func(vhost string) (n int64) {
		for _, r := range []vhostquota.Resource{vhostquota.Shards, vhostquota.Groups, vhostquota.Offsets, vhostquota.Producers, vhostquota.Sessions} {
			n += g.quotaOf(vhost).Used(r)
		}
		return n
	})
}

func (g *Gateway) largestConnectionUser() string {
	return g.largestUser("connections to this node", func(vhost string) int64 { return int64(g.clients.Counts("", vhost).VhostConnections) })
}
