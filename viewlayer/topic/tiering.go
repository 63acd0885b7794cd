package topic

import (
	"cmp"
	"context"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// This file decides which records move to the bucket. Package tier moves them.

// Values of the local retention settings.
const (
	localUnlimited = -1
	localDefault   = -2
)

const writeDirect = "direct"

// checkTiering refuses the settings that Kafka refuses together with remote.storage.enable.
func (t *Topic) checkTiering() error {
	if t.Config[ConfigRemoteWrite] == writeDirect && t.Compacts() {
		return &ConfigError{ConfigRemoteWrite, writeDirect, "a compacted topic cannot offload records to the bucket"}
	}
	if t.Config[ConfigRemoteStorage] != "true" {
		return nil
	}
	if t.Compacts() {
		return &ConfigError{ConfigRemoteStorage, "true", "a compacted topic cannot offload records to the bucket"}
	}
	for _, names := range [][2]string{{ConfigLocalMillis, ConfigRetentionMillis}, {ConfigLocalBytes, ConfigRetentionBytes}} {
		local, all := t.number(names[0], localDefault), t.number(names[1], -1)
		if all >= 0 && (local > all || local == localUnlimited) {
			return &ConfigError{names[0], decimal(local), "must not exceed " + names[1] + ", which is " + decimal(all)}
		}
	}
	return nil
}

// CheckBucket returns a *ConfigError if the settings ask for tiered storage but it is unavailable.
func (c *Catalog) CheckBucket(config map[string]string) error {
	const noBucket = "the broker has no bucket; set tier.url"
	switch {
	case config[ConfigRemoteWrite] == writeDirect && c.store.Bucket() == nil:
		return &ConfigError{ConfigRemoteWrite, writeDirect, noBucket}
	case config[ConfigRemoteStorage] != "true":
		return nil
	case c.store.Bucket() == nil:
		return &ConfigError{ConfigRemoteStorage, "true", noBucket}
	}
	return nil
}

// checkCompaction refuses to turn compaction on while the topic has records in the bucket, because
// each compaction would download them all.
func (c *Catalog) checkCompaction(t *Topic, config map[string]string) error {
	if !t.beginsCompaction(config) {
		return nil
	}
	for _, sh := range t.Shards {
		if remote, _ := c.store.LiveBetween(sh, 0, c.store.LocalFrom(sh)); remote > 0 {
			return &ConfigError{ConfigCleanupPolicy, config[ConfigCleanupPolicy], "the topic has records in the bucket"}
		}
	}
	return nil
}

func (t *Topic) beginsCompaction(config map[string]string) bool {
	return !t.Compacts() && (&Topic{Config: config}).Compacts()
}

// localStarts returns one condition for each partition, which holds until an upload from it takes
// effect. Alter needs them because an upload can land between checkCompaction and the commit. With
// thousands of partitions, Alter leaves out the conditions that do not fit.
func (c *Catalog) localStarts(t *Topic) (all []logstore.Condition) {
	if c.store.Bucket() == nil {
		return nil
	}
	for _, sh := range t.Shards {
		all = append(all, c.store.FloorUnchanged(sh))
	}
	return all
}

// checkRouting refuses to turn routing on while an open transaction may have records in packs,
// because its commit would need the bucket.
func (c *Catalog) checkRouting(t *Topic, config map[string]string) error {
	if t.IsRouted() || config[ConfigRouteExchange] == "" {
		return nil
	}
	for _, sh := range t.Shards {
		if max(partition.Held(c.store, sh), c.store.Floor(sh)) < c.store.LocalFrom(sh) {
			const reason = "an open transaction may have records in the bucket; set remote.write=local, and try again when it has ended"
			return &ConfigError{ConfigRouteExchange, config[ConfigRouteExchange], reason}
		}
	}
	return nil
}

// An upload's remote reference can be committed between those checks and the change, because it
// only requires an unchanged topic. The change therefore requires that the topic has no new record.
// On a topic with continuous writes, it is refused after unwrittenAttempts attempts.
const unwrittenAttempts = 3

const remoteRefsUnderWay = "records may still be uploading to the bucket; set remote.write=local first"

// forbidsRemoteRefs returns the setting by which a direct topic would begin to compact or route, or
// "".
func (t *Topic) forbidsRemoteRefs(config map[string]string) string {
	switch {
	case !t.WritesDirect():
	case (&Topic{Config: config}).Compacts():
		return ConfigCleanupPolicy
	case config[ConfigRouteExchange] != "":
		return ConfigRouteExchange
	}
	return ""
}

// unwritten returns conditions that hold until a direct topic gets a record.
func (c *Catalog) unwritten(t *Topic) (all []logstore.Condition) {
	if !t.WritesDirect() {
		return nil
	}
	for _, sh := range t.Shards {
		_, next, _ := c.store.Bounds(sh) // a deleted topic fails its own condition
		all = append(all, logstore.NextIs(sh, next))
	}
	return all
}

func (t *Topic) isRemoteByDefault(d Defaults) bool {
	return (d.RemoteStorage || t.asksDirect) && !t.IsReadOnly() && !t.Compacts()
}

// Tiering reports whether the topic's old records move to the bucket. If the topic asks for that
// and they stay local, the reason is given.
func (t *Topic) Tiering(d Defaults) (moves bool, reason string) {
	enabled, set := t.Config[ConfigRemoteStorage]
	switch {
	case enabled != "true" && (set || !t.isRemoteByDefault(d)):
		return false, ""
	case t.Config[configCopyDisable] == "true":
		return false, configCopyDisable + " is set"
	case t.Compacts():
		return false, "the topic is compacted"
	case t.DedupWindow > 0:
		return false, "the queue deduplicates"
	case t.Unmoved().IsGated():
		return false, "the queue has a length limit"
	}
	return true, ""
}

// WritesDirect reports whether the topic's large writes go straight to the bucket.
func (t *Topic) WritesDirect() bool { return t.asksDirect && t.DirectBlocker() == "" }

// DirectBlocker returns why remote.write=direct has no effect on the topic, or "".
func (t *Topic) DirectBlocker() string {
	if !t.asksDirect {
		return ""
	}
	moves, reason := t.Tiering(Defaults{})
	switch {
	case t.Compacts():
		return "the topic is compacted"
	case !moves:
		return cmp.Or(reason, ConfigRemoteStorage+" is false")
	case t.IsRouted(): // a transaction's commit reads its records, and no confirm may need the bucket
		return "the topic has " + ConfigRouteExchange
	}
	return ""
}

// ArrivalClock remembers when the records of a partition arrived, for those whose timestamps are
// missing or lie in the future. The zero value is empty. Losing this state only keeps such records
// local for longer.
type ArrivalClock struct{ arrivals timeline }

// FirstLocal returns the first offset of a partition that must stay on the disks. With early, local
// retention is ignored, and only an open transaction holds records back. FirstLocal reads indexes
// only. It is called regularly with the same clock.
func (c *Catalog) FirstLocal(ctx context.Context, t *Topic, sh logstore.Shard, d Defaults, clock *ArrivalClock, early bool) (int64, error) {
	_, next, err := c.store.Bounds(sh)
	if err != nil {
		return 0, err
	}
	keep := logstore.Retention{Local: true}
	wait := t.number(ConfigLocalMillis, localDefault)
	if wait == localDefault {
		wait = d.LocalTime.Milliseconds()
	}
	if now := c.now().UnixMilli(); wait >= 0 {
		clock.arrivals.note(next, now, wait)
		keep.Before, keep.Below = max(now-wait, 0), clock.arrivals.due(now, wait)
	}
	if n := t.number(ConfigLocalBytes, localDefault); n >= 0 {
		keep.MaxBytes = max(n, 1)
	}
	first := next
	if !early {
		first, err = c.store.FirstKept(ctx, sh, keep)
	}
	return min(first, partition.Held(c.store, sh)), err
}
