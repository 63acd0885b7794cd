package server

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/viewlayer/quota"
)

// bindingsStep is the interval between checks for bindings that a failed node has left behind.
const bindingsStep = 5 * time.Second

// round is one run of a periodic task. It returns the delay before the next run. A run that fails
// for only some topics returns its usual delay with the error, so that the other topics are not
// delayed.
type round = func(context.Context) (time.Duration, error)

// scope says which nodes run a task.
type scope int

const (
	everyNode scope = iota
	clusterNodes
	theLeader // the cluster's leader, or a single node
)

// task is a named periodic job. The name appears in the log when a run fails.
type task struct {
	name   string
	runsOn scope
	round  round
}

// tasks lists a node's periodic jobs. If the log fails, its error is sent to failed.
func (g *Gateway) tasks(failed chan<- error) []task {
	v := g.views
	all := []task{
		{"watching the log", everyNode, g.watchLog(failed)},
		{"watching the disk", everyNode, g.watchDisk()},
		{"measuring memory", everyNode, g.measureState()},
		{"watching memory", everyNode, g.watchMemory()},
		{"collecting incidents", everyNode, g.collectIncidents},
		{"summarizing audit events", everyNode, g.flushAudit},
		{"looking for problems", everyNode, g.survey},
		{"checking the routes of Kafka producers", everyNode, g.checkProducers()},
		{"storing recent routing keys", everyNode, g.savePublishes},
		{"measuring vhosts", everyNode, g.measureVhosts()},
		{"sampling queues", everyNode, g.stats.SampleQueues},
		{"sampling groups", everyNode, g.stats.SampleGroups},
		{"sampling rates", everyNode, g.stats.SampleNode},

		{"retention", theLeader, g.retention()},
		{"removing settled records", theLeader, g.removeSettled()},
		{"consumer timeouts", everyNode, g.sweepQueues},
		{"expiry", everyNode, g.expiry()}, // the task must notice when the node stops being the leader
		{"delayed retries", theLeader, g.retries()},
		{"moved queues", theLeader, v.queues.NewMoveKeeper().Round},
		{"limiting undelivered messages", theLeader, v.queues.SweepUndelivered},
		{"releasing delayed messages", theLeader, g.releaseDelayed},
		{"removing the delayed records of deleted topics", theLeader, g.removeDelayedOrphans()},
		{"expiring deduplication ids", theLeader, v.queues.NewIDSweeper().Round},
		{"following the queue changes of other nodes", clusterNodes, every(0, v.queues.Follow)},
		{"withdrawing the requests of unresponsive nodes", clusterNodes, every(suspendEvery, g.suspendSilent)},

		// During an upgrade, the leader may run a release without bindings.
		{"removing leftover bindings", everyNode, every(bindingsStep, v.router.Sweep)},
		{"finishing changes of policies", theLeader, v.router.Policies().NewFinisher().Round},
		{"finishing the deletion of vhosts", theLeader, definitions.NewVhostSweeper(g.stats.Broker)},
		{"applying quotas", clusterNodes, every(quota.Step, func(context.Context) error { return v.quotas.Refresh() })},

		// These tasks run even if their listeners are disabled, because an open transaction blocks
		// readers of every protocol.
		{"aborting overdue transactions", theLeader, v.transactions.AbortOverdue},
		{"expiring transactions", theLeader, v.transactions.Expire},
		{"expiring committed offsets", theLeader, g.sweepGroups()},
		{"expiring producers", theLeader, withoutContext(v.producers.Sweep)},
		{"sweeping MQTT sessions", theLeader, withoutContext(v.sessions.Sweep)},
	}
	if g.plan.store.EraseAfter > 0 {
		all = append(all, task{"expiring messages for erasure", everyNode, g.ifLeading(v.buried.Round, v.buried.Reset)})
	}
	if g.kafka != nil {
		all = append(all, task{"copying committed offsets to __consumer_offsets", theLeader, g.kafka.MirrorOffsets})
	}
	if g.tokens != nil {
		all = append(all, task{"loading the keys for tokens", everyNode, g.refreshSigningKeys})
	}
	if g.plan.oauth.ClientID != "" {
		all = append(all, task{"discovering the URLs for single sign-on", everyNode, g.discoverSingleSignOn})
	}
	if v.logins.Table().Backends() != nil {
		all = append(all, task{"rechecking external users", everyNode, every(never, g.recheckExternalUsers)})
	}
	if g.mqtt != nil {
		all = append(all, task{"publishing $SYS", everyNode, g.publishSystem})
	}
	if g.tier != nil {
		all = append(all,
			g.bucketTask("sweeping the bucket", g.tier.owner.Sweep),
			g.bucketTask("uploading a snapshot", g.tier.owner.SnapshotIfDue),
			task{"moving records to the bucket", everyNode, g.upload},
			task{"reading the bucket", clusterNodes, g.vouchForBucket},
			task{"checking the bucket", everyNode, g.lookAtBucket})
	}
	return all
}

func every(pause time.Duration, do func(context.Context) error) round {
	return func(ctx context.Context) (time.Duration, error) { return pause, do(ctx) }
}

func withoutContext(do func() (time.Duration, error)) round {
	return func(context.Context) (time.Duration, error) { return do() }
}
