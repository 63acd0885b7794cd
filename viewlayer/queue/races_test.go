package queue

import (
	"errors"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/racetest"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

type overtaking = racetest.Race

const (
	withTwoReady    = "declare; publish a b"
	withTwoRequeued = withTwoReady + "; get; get; nack"
	lettersToDead   = "x-dead-letter-exchange= x-dead-letter-routing-key=dead"
	withRetryDue    = "declare x-delayed-retry-type=all x-delayed-retry-min=1000 x-delayed-retry-max=1000; publish a b; get; nack; wait 2s"
	withExpiryDue   = "declare x-expires=1000; expire; wait 1s"
	withMove        = "declare; publish a b c; move; commit 1"
	withTopic       = "create; publish a b"
	withUnsorted    = "create; produce 1 2; adopt; urgent a"
	withShareAhead  = withTopic + "; share 0; share-take"
)

func TestOvertakenTakesAndSettlementsAreSerial(t *testing.T) {
	t.Parallel()
	racetest.Run(t, openRacer,
		overtaking{Before: withTwoReady, Slow: "get | purge | drop", Quick: "get | purge | delete", After: "drain"},
		overtaking{Before: withTwoReady, Slow: "get", Quick: "pause | truncate 1", After: "resume; drain"},
		overtaking{Before: withTwoRequeued, Slow: "get | purge | drop", Quick: "get | purge | delete", After: "drain"},
		overtaking{Before: withTwoRequeued, Slow: "merge", Quick: "get | purge", After: "drain"},
		overtaking{Before: withTwoRequeued, Slow: "get", Quick: "truncate 1", After: "drain"},
		overtaking{Before: "declare x-ack-policy=retain; publish a b", Slow: "drop", Quick: "get | truncate 1 | delete", After: "drain"},
		overtaking{Before: withTwoReady + "; get", Slow: "nack", Quick: "reap slow", After: "drain"},
		overtaking{Before: withTwoReady + "; ghost get", Slow: "reap ghost", Quick: "reap ghost", After: "drain"},
		overtaking{Before: withRetryDue, Slow: "retry", Quick: "retry | delete", After: "retry; drain"},
		overtaking{Before: withRetryDue + "; retry; there get; retry; wait 11s", Slow: "retry", Quick: "nack", After: "wait 4s; retry; drain"},
		overtaking{Before: "declare x-ack-policy=retain; publish a; get; ack", Slow: "replay", Quick: "replay | truncate 1", After: "drain"},
		overtaking{
			Before: "declare x-ack-policy=retain x-retention-ms=1000; publish a; get; ack; wait 2s",
			Slow:   "retain", Quick: "replay | set retention.ms 100000", After: "drain",
		},
		overtaking{
			Before: "declare x-dead-letter-strategy=at-least-once " + lettersToDead + "; publish a; get; reject; expire; declare dead; wait 10s",
			Slow:   "expire", Quick: "expire; wait 10s; expire", After: "expire; drain dead",
		},
		overtaking{
			Before: "declare x-dead-letter-exchange=none; publish a b; get; reject; there get",
			Slow:   "purge", Quick: "reject", After: "purge; drain __undelivered", Ends: "[nothing]",
		},
		overtaking{Before: "declare; recall 1", Slow: "answer", Quick: "recall 2"},
	)
}

// A reader is answered once its mark is stored, so no later transaction may delete a settled record.
func TestASettlementThatAReaderOvertakesKeepsTheRecord(t *testing.T) {
	t.Parallel()
	var races []overtaking
	for before, slow := range map[string]string{
		withTwoReady:           "take | drop | purge",
		withTwoReady + "; get": "ack | reject | commit-ack",
		withTwoRequeued:        "take | purge",
		withRetryDue:           "purge",
		"declare x-queue-type=quorum x-delivery-limit=0; publish a b; get": "nack",
		"declare x-message-ttl=1000; publish a b; wait 2s":                 "get",
	} {
		races = append(races, overtaking{Before: before, Slow: slow, Quick: "mark | set ack.policy until-read", After: "stored", OnlyFirst: true})
	}
	racetest.Run(t, openRacer, append(races, overtaking{Slow: "declare", Quick: "search", After: "marked", Ends: "true", OnlyFirst: true})...)
}

func TestOvertakenConsumersAreSerial(t *testing.T) {
	t.Parallel()
	racetest.Run(t, openRacer,
		overtaking{Before: "declare", Slow: "consume | consume exclusive", Quick: "consume | consume exclusive | delete"},
		overtaking{Before: "declare; consume exclusive", Slow: "cancel", Quick: "reap slow; consume exclusive", After: "consume", Ends: "error"},
		overtaking{Before: "declare; consume", Slow: "block", Quick: "reap slow"},
		overtaking{Before: "declare", Slow: "stream", Quick: "consume", After: "was-consumed", Ends: "true"},
		overtaking{Before: "declare; ghost consume exclusive", Slow: "reap ghost", Quick: "reap ghost; consume exclusive", After: "consume"},
		overtaking{Before: "declare x-single-active-consumer=true", Slow: "consume", Quick: "consume", After: "tickets"},
		overtaking{Before: "declare", Slow: "start", Quick: "start"},
	)
}

func TestOvertakenDeclarationsAndDeletionsAreSerial(t *testing.T) {
	t.Parallel()
	racetest.Run(t, openRacer,
		overtaking{Before: "declare", Slow: "delete unused", Quick: "consume | move", After: "drain"},
		overtaking{Before: "declare; consume; cancel", Slow: "delete unused", Quick: "consume", After: "drain"},
		overtaking{Before: "declare", Slow: "delete empty", Quick: "publish a", After: "drain"},
		overtaking{Before: "declare", Slow: "pause", Quick: "delete"},
		overtaking{Before: "declare; get", Slow: "sweep", Quick: "delete"},
		overtaking{Before: withExpiryDue, Slow: "expire", Quick: "get | consume; cancel | move", After: "drain"},
		overtaking{Before: withExpiryDue, Slow: "get", Quick: "delete"},
		overtaking{Before: "declare x-expires=1000; used", Slow: "renew", Quick: "get", After: "used", Ends: "true"},
		overtaking{
			Before: "declare dead; declare x-expires=1000 " + lettersToDead + "; publish a b; get; get; reject; redrive; take",
			Slow:   "expire", Quick: "redrive", After: "wait 2s; expire; wait 2s; expire; drain", Ends: "[b nothing]",
		},
		overtaking{Before: "declare dead; declare x-expires=1000 x-message-ttl=500 " + lettersToDead + "; expire; wait 1s", Slow: "expire", Quick: "publish a", After: "drain"},
		overtaking{Before: "ghost declare transient", Slow: "declare transient", Quick: "delete"},
		overtaking{Before: "ghost declare transient", Slow: "declare transient", Quick: "declare transient", After: "declarers"},
		overtaking{Slow: "declare", Quick: "policy max-length", After: "applied"},
		overtaking{Before: "limit", Slow: "declare", Quick: "declare other"},
	)
}

func TestOvertakenSortingsAreSerial(t *testing.T) {
	t.Parallel()
	racetest.Run(t, openRacer,
		overtaking{Before: "create; produce 1 9", Slow: "declare x-max-priority=9", Quick: "fetch", After: "drain"},
		overtaking{Before: "create; produce 0 1 2", Slow: "adopt", Quick: "take", After: "sort; drain"},
		overtaking{Before: withUnsorted, Slow: "sort", Quick: "give-up | skip 2 | truncate 2", After: "drain"},
		overtaking{Before: withUnsorted, Slow: "sort", Quick: "urgent b", After: "drain", Ends: "[2 a b 1 nothing]"},
	)
}

func TestOvertakenMovesAreSerial(t *testing.T) {
	t.Parallel()
	racetest.Run(t, openRacer,
		overtaking{Before: withTwoReady, Slow: "get | purge | drop | pause | move", Quick: "move", After: "offsets; back; drain"},
		overtaking{Before: withTwoRequeued, Slow: "get", Quick: "move", After: "offsets; back; drain"},
		overtaking{Before: withTwoReady + "; take", Slow: "purge", Quick: "move", After: "offsets; back; drain"},
		overtaking{Before: withTwoRequeued, Slow: "move", Quick: "take", After: "offsets; back; drain"},
		overtaking{Before: withTwoReady, Slow: "move", Quick: "skip 1", After: "cursor; offsets"},
		overtaking{Before: withMove, Slow: "follow", Quick: "commit 2; follow", After: "cursor"},
		overtaking{Before: withMove + "; follow; forget", Slow: "follow", Quick: "back", After: "offsets"},
		overtaking{Before: withTwoReady, Slow: "move", Quick: "take | delete", After: "offsets; back; drain"},
		overtaking{Before: withMove, Slow: "keep", Quick: "commit 2; keep | commit 0; back | delete", After: "drain; ready"},
		overtaking{Before: withMove, Slow: "back", Quick: "commit 2 | back; take | delete", After: "drain"},
		overtaking{Before: "declare; publish a b c; commit 1", Slow: "back", Quick: "commit 2 | take; take", After: "drain"},
	)
}

// Each node removes the returned records that it knows of a deleted queue, in a later transaction.
func TestAMergeWritesNoRecordForADeletedQueue(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q")
	s.publish("q", "a", "b")
	s.requeueSingly(2)
	q := s.find("q")
	elsewhere := topic.Open(topic.Options{Store: s.store, Now: s.now})
	s.check(elsewhere.Delete(t.Context(), q.Topic()))
	if _, err := q.mergeRecords(t.Context(), 0, q.liveRequeued(0)); !errors.Is(err, logstore.ErrConflict) {
		t.Errorf("the merge gives %v", err)
	}
}

func TestOvertakenSharesAreSerial(t *testing.T) {
	t.Parallel()
	racetest.Run(t, openRacer,
		overtaking{Before: withTopic, Slow: "share 0", Quick: "share 1 | delete", After: "share-take"},
		overtaking{Before: withTopic + "; share 0", Slow: "share-take", Quick: "reset 1", After: "share-take"},
		overtaking{Before: withTopic + "; share 0", Slow: "reset 1", Quick: "delete", After: "share-take"},
		overtaking{Before: withTopic + "; share 0", Slow: "reset 1", Quick: "grow; produce-last 1", After: "starts"},
		overtaking{Before: withTopic + "; grow; produce-last 1; share 0", Slow: "reset 1", Quick: "reset 1 last", After: "starts"},
		overtaking{Before: withShareAhead, Slow: "declare", Quick: "take; take", After: "drain"},
		overtaking{Before: withShareAhead, Slow: "declare", Quick: "reset 0; sweep-shares", After: "sweep-shares; drain"},
	)
}
