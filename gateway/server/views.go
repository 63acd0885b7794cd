package server

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/auth"
	"github.com/polylog-broker/polylog/gateway/migration/importstate"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/delay"
	"github.com/polylog-broker/polylog/viewlayer/epoch"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/producer"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/quota"
	"github.com/polylog-broker/polylog/viewlayer/schema"
	"github.com/polylog-broker/polylog/viewlayer/session"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// views holds the views through which clients use the log.
type views struct {
	logins   *auth.Logins
	topics   *topic.Catalog
	queues   *queue.View
	router   *exchange.Router
	groups   *group.Coordinator
	sessions *session.View
	delays   *delay.Scheduler
	delayed  *delay.Usage
	buried   *queue.BuriedExpirer
	// producers tracks Kafka's idempotent producers, which may resend a batch.
	producers    *producer.Producers
	transactions *transaction.Coordinator
	quotas       *quota.Table
	epochs       *epoch.Epochs
	schemas      *schema.Registry
	imports      *importstate.Findings
	wake         chan struct{} // signalled when a group timer is due earlier than last reported
	cluster      string        // the cluster id, which stays the same for the lifetime of the data
}

// Undelivered messages may use at most 1/undeliveredDiskParts of the disk.
const undeliveredDiskParts = 20

// openViews opens the views. They are pure, so they get their clock, randomness and goroutines
// here.
func (g *Gateway) openViews(ctx context.Context) (err error) {
	v := &views{wake: make(chan struct{}, 1), imports: &importstate.Findings{Store: g.store}}
	g.views = v
	if v.cluster, err = clusterID(ctx, g.store, g.firstStartOps()...); err != nil {
		return err
	}
	g.confineGuestForDefinitions()
	g.discoverBridges()
	if v.logins, err = g.openLogins(); err != nil {
		return fmt.Errorf("loading users: %w", err)
	}
	catalog := topic.Options{Store: g.store, Now: g.now, NewID: randomID, Logger: partLogger(g.log, "topics"), ReplayWindow: g.plan.replay}
	catalog.Automatic, catalog.DiscoveryTime = g.plan.automatic, g.plan.discovery
	if g.opts.Ends != nil {
		catalog.OnEnd = g.opts.Ends.Ended
	}
	catalog.HasWayBack = func(vhost, source string) bool { return importstate.HasWayBack(g.store, vhost, source) }
	catalog.IsBypassed = v.imports.IsBypassed
	v.topics = topic.Open(catalog)
	g.openSchemas()
	if err := g.skipLostSchemaIDs(ctx); err != nil {
		return fmt.Errorf("loading schemas: %w", err)
	}
	v.epochs, err = epoch.Open(ctx, g.store, v.topics, g.plan.store.Sync != logstore.SyncAlways)
	if errtype.Is[*logstore.DiskFullError](err) { // only consumers can free space, so the node must start
		g.log.Warn("cannot begin a new leader epoch, so Kafka consumers will not detect records lost at the last shutdown", zap.Error(err))
	} else if err != nil {
		return fmt.Errorf("loading leader epochs: %w", err)
	}
	if v.quotas, err = quota.Open(quota.Options{Store: g.store, Now: g.now, AfterFunc: time.AfterFunc, PublishDelay: g.publishDelay}); err != nil {
		return fmt.Errorf("loading quotas: %w", err)
	}
	v.router, err = exchange.Open(ctx, exchange.Options{
		Topics: v.topics, NewID: randomID, DeadLetters: queue.DeadLettersOf, Logger: partLogger(g.log, "exchanges"),
		Resume: v.logins.Table().Resume, Node: g.opts.Config.Node, EraseAfter: g.plan.store.EraseAfter,
	})
	if err != nil {
		return fmt.Errorf("loading exchanges: %w", err)
	}
	v.logins.Table().OnOrigins(v.router.OriginsOf)
	q := g.plan.queues
	q.Router = v.router
	if size, err := vfs.DiskSize(g.plan.store.Dir); err == nil && size > 0 { // not every disk reports its size
		q.Undelivered.Bytes = min(q.Undelivered.Bytes, size/undeliveredDiskParts)
	}
	if at := g.restoredAt(); !at.IsZero() {
		q.Undelivered.UnroutableUntil = at.Add(g.plan.restore.ReconnectWindow)
	}
	q.Undelivered.HasVhost = func(name string) bool {
		_, found := v.logins.Table().Vhost(name)
		return found
	}
	q.Store, q.Topics, q.Now, q.After, q.Go, q.Logger = g.store, v.topics, g.now, time.After, func(f func()) { go f() }, partLogger(g.log, "queues")
	if g.node != nil {
		q.Epoch, q.Shared, q.AwaitRound = g.node.Epoch(), true, g.node.AwaitRound
		q.Gate, q.Suspects = g.node.Provisional()
		q.OfferReply = g.node.ReplySender()
	}
	if v.queues, err = queue.Open(ctx, q); err != nil {
		return fmt.Errorf("loading queues: %w", err)
	}
	if g.node != nil {
		if err := g.node.ServeReplies(v.queues.ReceiveReply); err != nil {
			return fmt.Errorf("serving direct replies: %w", err)
		}
	}
	o := g.plan.groups
	o.Store, o.Now, o.NewID, o.After, o.Logger = g.store, g.now, randomText, time.After, partLogger(g.log, "groups")
	o.Topics, o.Shares, o.Restored = v.topics, v.queues, g.restorePoint()
	o.TopicExists = func(id topic.ID) bool {
		_, err := v.topics.FindID(id)
		return !errtype.Is[*topic.UnknownIDError](err) // any other error says nothing about the topic
	}
	o.Wake = func() {
		select {
		case v.wake <- struct{}{}:
		default:
		}
	}
	if g.node != nil {
		o.Mine = func(namespace, name string) bool {
			return group.CoordinatorOf(g.brokerIDs(), namespace, name) == g.brokerID()
		}
	}
	if v.groups, err = group.Open(o); err != nil {
		return fmt.Errorf("loading groups: %w", err)
	}
	v.queues.AttachGroups(v.groups)
	p := g.plan.producers
	p.Store, p.Now = g.store, g.now
	if v.producers, err = producer.New(p); err != nil {
		return fmt.Errorf("loading producers: %w", err)
	}
	g.openTransactions()
	g.openDelays()
	g.openSessions()
	usage := v.topics.Quotas()
	v.delayed, v.buried = &delay.Usage{Topics: v.topics}, v.queues.NewBuriedExpirer(g.plan.store.EraseAfter)
	usage.OtherBytes = append(usage.OtherBytes, v.delayed.Bytes, v.sessions.RetainedBytes)
	v.attachReaders()
	v.topics.AttachOvertaken(v.sessions.CountOvertaken)
	g.publishLeftWills(ctx)
	return nil
}

func randomID() (id topic.ID) {
	rand.Read(id[:]) // crypto/rand does not fail
	return id
}

// randomText returns 16 random bytes, encoded as 22 characters of URL-safe base64.
func randomText() string {
	var b [16]byte
	rand.Read(b[:]) // crypto/rand does not fail
	return base64.RawURLEncoding.EncodeToString(b[:])
}

// clusterKey holds the cluster id. Kafka clients compare it to detect that they have reached a
// different cluster.
const clusterKey = "gateway/cluster"

// clusterID returns the cluster id. The first start generates it, and commits the given operations
// with it.
func clusterID(ctx context.Context, s *logstore.Store, with ...logstore.Op) (string, error) {
	for {
		if id, ok := s.Get(clusterKey); ok {
			return string(id), nil
		}
		_, err := s.Commit(ctx, logstore.Txn{
			If: []logstore.Condition{logstore.KeyAbsent(clusterKey)}, Do: append([]logstore.Op{logstore.Put(clusterKey, []byte(randomText()))}, with...),
		})
		if err != nil && !errors.Is(err, logstore.ErrConflict) {
			return "", fmt.Errorf("creating the cluster id: %w", err)
		}
	}
}
