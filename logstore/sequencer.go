package logstore

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore/revision"
)

// Sequencer orders transactions for several stores, typically through a replicated log. Every store
// that follows it applies the same proposals in the same order, with the same result. Without a
// Sequencer, a store orders its own transactions.
type Sequencer interface {
	// Propose submits a proposal without waiting for it to be ordered, and does not retain the
	// slice. On success, Follow delivers the proposal once to every store, including this one. If
	// this store's membership ends first, the proposal is dropped and the store must be closed.
	// After an error, the proposal is never delivered. An *UnavailableError means that a retry may
	// succeed.
	Propose(ctx context.Context, proposal []byte) error
	// Follow calls deliver for each proposal with a sequence number greater than after. The numbers
	// strictly increase, but may have gaps. Follow returns when ctx ends or an error occurs,
	// including in deliver. The store then calls it again from its current position. deliver
	// retains the proposal, which must not be modified afterwards.
	Follow(ctx context.Context, after uint64, deliver func(seq uint64, proposal []byte) error) error
	// Attach is called once, after the store has recovered and before the first call to Follow.
	// That call resumes from the store's last applied entry.
	Attach(s *Store) error
	// Available returns an *UnavailableError if proposals are currently rejected.
	Available() error
	// AwaitConfirmed waits until the store has applied every transaction that any store had applied
	// before the call, without a write. It returns false if it cannot be sure of that.
	AwaitConfirmed(ctx context.Context) bool
	// LowestRevision returns the lowest revision among the followers.
	LowestRevision() int
	// Staged returns the location of the proposal being delivered, or the zero Place if it was not
	// staged (stage.go). The store calls it inside deliver.
	Staged() Place
	// Admit returns nil when the followers' disks have space for a proposal that adds records. It
	// replaces the store's own disk alarm, and may wait. moves is as in FreeSpace.Refusal. The errors
	// are those of Propose, and *DiskFullError.
	Admit(ctx context.Context, bytes int, moves bool) error
	// DiskAlarm reports whether a follower's disk blocks publishers.
	DiskAlarm() bool
	// FetchBatch returns the result of StoredBatch on another store.
	FetchBatch(ctx context.Context, sh Shard, base int64, since uint64) (batch []byte, seq uint64, err error)
}

// WithoutPeers supplies the methods of a Sequencer that knows nothing about its other followers.
type WithoutPeers struct{}

func (WithoutPeers) AwaitConfirmed(context.Context) bool    { return false }
func (WithoutPeers) LowestRevision() int                    { return revision.Latest }
func (WithoutPeers) Staged() Place                          { return Place{} }
func (WithoutPeers) Admit(context.Context, int, bool) error { return nil }
func (WithoutPeers) DiskAlarm() bool                        { return false }
func (WithoutPeers) FetchBatch(context.Context, Shard, int64, uint64) ([]byte, uint64, error) {
	return nil, 0, errors.New("no other node is known")
}

// ProposalID lets a store recognize its own proposals when they are delivered.
type ProposalID struct {
	Writer uint64 // drawn at random when a store is opened
	Number uint64 // counts that store's proposals
}

// EncodeProposal encodes a transaction that the sequencer itself generates and delivers to every
// store. No committer waits for its result.
func EncodeProposal(t *Txn) []byte { return encodeProposal(nil, ProposalID{}, t) }

// Available returns an *UnavailableError if this node cannot reach a quorum. Without a Sequencer it
// always returns nil.
func (s *Store) Available() error {
	if s.follower == nil {
		return nil
	}
	return s.follower.seq.Available()
}

// Following returns the number of the last transaction that took effect, and how many proposals
// were delivered by the Sequencer but are not applied yet.
func (s *Store) Following() (applied uint64, pending int) {
	if f := s.follower; f != nil {
		f.mu.Lock()
		pending = f.ahead
		f.mu.Unlock()
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.st.Seq, pending
}

// WaitsForSpace reports whether a full disk is preventing delivered proposals from being applied.
func (s *Store) WaitsForSpace() bool {
	_, pending := s.Following()
	return s.stuck.Load() != nil || pending > 0 && s.diskFull.Load()
}

// CatchUp waits until this store can read every transaction that any node has committed before the
// call. In a cluster it makes a round trip through the replicated log, and a single node returns at
// once. The errors are those of Commit.
func (s *Store) CatchUp(ctx context.Context) error {
	if s.follower == nil {
		return nil
	}
	// The condition forces a round trip through the replicated log. The commit is durable, so it
	// returns only once all earlier entries are readable.
	_, err := s.Commit(ctx, Txn{If: []Condition{KeyAbsent(absentKey)}})
	return err
}

// ReadBarrier catches up for a request that may change nothing.
type ReadBarrier struct{ Store *Store }

// Await is like Store.CatchUp, but usually waits for no disk. It does not wait for this node's
// proposals in flight either, so it cannot resolve an unknown outcome.
func (b ReadBarrier) Await(ctx context.Context) error {
	s := b.Store
	if s.follower != nil && s.follower.seq.AwaitConfirmed(ctx) {
		return s.AwaitDurable(ctx) // a local request, which makes the applied records readable
	}
	return s.CatchUp(ctx)
}

// absentKey is a key that is never set.
const absentKey = "-"

// IsFollowing reports whether the store has a Sequencer.
func (s *Store) IsFollowing() bool { return s.follower != nil }

// Interrupt fails the transactions in flight with an *UnknownOutcomeError that wraps err, except
// those with Patient or OnOutage. A Sequencer's owner calls it when quorum has been lost.
func (s *Store) Interrupt(err error) {
	if s.follower != nil {
		s.follower.interrupt(err, false)
	}
}

// GiveUp fails all transactions in flight, including Patient ones, with an *UnknownOutcomeError
// that wraps err. A Sequencer's owner calls it when this store's membership has ended. The store
// must then be closed.
func (s *Store) GiveUp(err error) {
	if s.follower != nil {
		s.follower.interrupt(err, true)
	}
}
