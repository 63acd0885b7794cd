package session

import (
	"context"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Reception counts the sessions whose filters match one message, based on their last saved
// positions. A shared subscription counts as one session.
type Reception struct {
	Past           int  `json:"past"` // sessions that received or skipped the message, or subscribed later
	Sent           int  `json:"sent"` // the caller sums View.SentTo over the nodes, if Past is not 0
	Unacknowledged int  `json:"unacknowledged"`
	Waiting        int  `json:"waiting"`
	Offline        int  `json:"offline"` // the waiting sessions that are offline
	Refused        int  `json:"refused"` // sessions that may not read the message
	Unsaved        int  `json:"unsaved"` // sessions that end with their connection, and save no position
	More           bool `json:"more"`    // further sessions were not counted
}

// receiversMax bounds the matching subscriptions that ReceptionOf examines.
const receiversMax = 10_000

// subscriptionsPassedMax limits all subscriptions that ReceptionOf scans, including those that do
// not match.
const subscriptionsPassedMax = 100_000

// progressOf is the delivery state of one message for a session or shared subscription. For a
// shared subscription, the highest state among its members counts.
type progressOf uint8

const (
	isRefused progressOf = iota + 1
	isUnsaved
	isPast
	isAwaitedOffline
	isAwaited
	isUnacknowledged
)

// ReceptionOf counts the visible sessions that subscribe to the message at an offset.
func (v *View) ReceptionOf(ctx context.Context, t *topic.Topic, sh logstore.Shard, offset int64, visible func(client string) bool) (r Reception, err error) {
	rs, err := v.rules()
	if err != nil || t.IsClosedToMQTT() {
		return r, err
	}
	var e *entry
	receivers, looked, passed := map[string]progressOf{}, 0, 0
	for id, f := range v.subscriptionsTo(t, rs) {
		passed++
		if passed > subscriptionsPassedMax || ctx.Err() != nil {
			r.More = true
			break
		}
		if e == nil { // most topics have no subscription, so the message is read only now
			err = v.store.AwaitRemote(ctx, func() (err error) {
				e, err = v.entryAt(source{shard: sh, topic: t.Name, of: t}, offset)
				return err
			})
			if e == nil {
				return r, err
			}
		}
		if !matchesTopic(f.pattern, e.Topic) || !visible(id.client()) {
			continue
		}
		if looked++; looked > receiversMax {
			r.More = true
			break
		}
		key := id.key("")
		if f.share != "" {
			key = f.group(t.Namespace).key("")
		}
		receivers[key] = max(receivers[key], v.progressWith(id, f, rs, source{shard: sh, of: t}, e))
	}
	var n [isUnacknowledged + 1]int
	for _, p := range receivers {
		n[p]++
	}
	r.Past, r.Unacknowledged, r.Refused, r.Unsaved = n[isPast], n[isUnacknowledged], n[isRefused], n[isUnsaved]
	r.Waiting, r.Offline = n[isAwaited]+n[isAwaitedOffline], n[isAwaitedOffline]
	return r, nil
}

// progressWith returns 0 for a session that has just ended, or is damaged. Describe reports damage.
func (v *View) progressWith(id sessionID, f filter, rs *ruleSet, src source, e *entry) progressOf {
	s, _ := v.stored(id)
	if s == nil {
		return 0
	}
	if member := (reader{principal: v.rightsOf(id)}); !member.mayRead(f.pattern, src, e) {
		return isRefused
	}
	at := location{src.shard, e.offset}
	var p progress
	holder, isOut, isBack := id.key(""), false, false
	if f.share != "" {
		g := f.group(src.of.Namespace)
		raw, _ := v.store.Get(g.key(progressPart))
		holder = g.key("")
		if decode(raw, &p.cursors) != nil {
			return 0
		}
		_, isOut = v.store.Get(id.key(claimPart + at.text() + string(g)))
		_, isBack = v.store.Get(g.key(requeuedPart + at.text()))
	} else {
		if s.expiry == 0 {
			return isUnsaved
		}
		if raw := v.part(id, progressPart); raw != nil && decode(raw, &p) != nil {
			return 0
		}
		isOut = slices.ContainsFunc(p.flights, func(f flight) bool { return f.location == at && !f.released })
	}
	cursor, saved, err := v.savedCursor(holder, p.cursors, src.shard)
	if !saved {
		cursor = rs.startOf(f, src.of, src.shard)
	}
	switch {
	case err != nil:
		return 0
	case isOut:
		return isUnacknowledged
	case cursor > e.offset && !isBack:
		return isPast
	case s.owner == "":
		return isAwaitedOffline
	}
	return isAwaited
}
