package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func backObject(object string) string { return "the reverse replication of " + object }

// checkBack reports the permissions that the reverse copy lacks on either broker, including for
// unfinished topics. It changes nothing.
func (k *Kafka) checkBack(ctx context.Context) error {
	tell := func(object string, why error) {
		if k.DryRun {
			k.Leave(backObject(object), why)
		} else { // the permissions may be granted while the importer runs
			k.WarnOnce("%s will wait: %v", backObject(object), why)
		}
	}
	var fetch importapi.BackFetch
	var asked []*kafkaTopic
	for _, t := range k.sortedTopics() {
		if t.state.Source != "" && len(t.state.Ends) > 0 {
			fetch.Reads, asked = append(fetch.Reads, importapi.BackRead{Topic: t.requested.Name, From: t.state.Ends[0]}), append(asked, t)
		}
	}
	var pieces []importapi.BackPiece
	if err := k.Post(ctx, k.Vhost, "back-records", fetch, &pieces); importer.HasStatus(err, http.StatusNotFound) || importer.HasStatus(err, http.StatusMethodNotAllowed) {
		return importer.Permanentf("the node at -http is too old for -back")
	} else if err != nil {
		return err
	}
	for _, piece := range pieces {
		if piece.Error != "" {
			tell(topicObject(asked[piece.Read].name), errors.New(piece.Error))
		}
	}
	for _, t := range k.sortedTopics() {
		if t.forbids(kmsg.ACLOperationWrite) {
			tell(topicObject(t.name), errors.New("the source's user lacks the Write permission on it"))
		}
	}
	if err := cmp.Or(k.readGroups(ctx), k.readGroupsHere(ctx)); err != nil {
		return err
	}
	return importer.Each(ctx, importer.Calls, k.groupsOfTopics(), func(ctx context.Context, name string) error {
		if k.isGroupForbidden(ctx, name) {
			tell(groupObject(name), errors.New("the source's user lacks the Read permission on it"))
		}
		return nil
	})
}

// groupsOfTopics returns the groups of both sides that have offsets in the chosen topics.
func (k *Kafka) groupsOfTopics() []string {
	names := map[string]bool{}
	for name, g := range k.groups {
		for t := range g.committed {
			names[name] = names[name] || k.topics[t] != nil
		}
	}
	for name, h := range k.groupsHere {
		for _, in := range h.Topics {
			names[name] = names[name] || k.topics[topic.KafkaName(in.Topic)] != nil
		}
	}
	maps.DeleteFunc(names, func(_ string, reads bool) bool { return !reads })
	return slices.Sorted(maps.Keys(names))
}

// isGroupForbidden tests the permission to commit, by sending a heartbeat for a member that does
// not exist. That request needs the same permission as a commit, works for both group protocols and
// for absent groups, and changes nothing.
func (k *Kafka) isGroupForbidden(ctx context.Context, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, importer.AnswerTimeout)
	defer cancel()
	req := kmsg.NewPtrHeartbeatRequest()
	req.Group, req.Generation, req.MemberID = name, -1, "polylog-import"
	res, err := req.RequestWith(ctx, k.client)
	if err == nil {
		err = kerr.ErrorForCode(res.ErrorCode)
	}
	return errors.Is(err, kerr.GroupAuthorizationFailed)
}

// conflict returns what keeps some of a topic's records from being copied back, or nil.
func (t *kafkaTopic) conflict() error {
	switch {
	case !t.flowsBack():
	case len(t.state.Ends) > len(t.partitions):
		return fmt.Errorf("it has %d partitions here and %d at the source; the records of the extra partitions wait until you add those at the source",
			len(t.state.Ends), len(t.partitions))
	case t.state.Deletes:
		return errors.New("an acknowledgement can delete a record at Polylog before it is copied back; set ack.policy=until-read")
	}
	return nil
}

func (k *Kafka) warnOfConflicts() {
	for _, t := range k.topics {
		if err := t.conflict(); err != nil {
			k.WarnOnce("%s: %v", backObject(topicObject(t.name)), err)
		}
		if slices.ContainsFunc(t.partitions, func(p *kafkaPartition) bool { return p.back != nil && p.back.Repeats > 0 }) {
			k.WarnOnce("the source has received some records of topic '%s' twice, from an importer that was frozen", t.name)
		}
	}
}

// trouble returns why some of a topic's records are not being copied back, or nil.
func (t *kafkaTopic) trouble() error {
	why := cmp.Or(t.conflict(), t.notBegun)
	for _, p := range t.partitions {
		if p.back != nil {
			why = cmp.Or(why, p.back.trouble)
		}
	}
	return why
}

// leaveWaiting lists the topics whose reverse copy is failing when the job ends.
func (k *Kafka) leaveWaiting() {
	for _, t := range k.sortedTopics() {
		if why := t.trouble(); why != nil {
			k.Leave(backObject(topicObject(t.name)), why)
		}
		if t.isWrittenLate() {
			k.Leave(topicObject(t.name), errors.New("it "+importer.WrittenLate))
		}
	}
}

// secondChanceTime is how often a job with Back retries the topics and groups that it has skipped.
// The job runs for weeks, during which a missing permission may be granted.
const secondChanceTime = 20 * time.Second

func (k *Kafka) retryLeft() {
	if time.Since(k.retried) < secondChanceTime {
		return
	}
	k.retried = time.Now()
	k.TryAgain(func(object string) bool {
		return strings.HasPrefix(object, "topic '") || strings.HasPrefix(object, `group "`)
	})
}
