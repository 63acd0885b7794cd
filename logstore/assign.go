package logstore

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
)

// Dispatch on append corresponds to checkout in RabbitMQ's quorum
// queues. A dispatch config (DispatchConfig) enables it for a shard, a registration (Registration)
// represents a consumer, and a request is that consumer's credit. A transaction that appends to the
// shard also advances the config's cursor, and appends an assigned claim for each consumer that is
// assigned offsets. This saves consumers a round trip through the replicated log
// (docs/internals/log-format.md#dispatch-on-append).

// DispatchConfig is a dispatch config, which enables dispatch by the log for one shard. It
// corresponds to the checkout state of a RabbitMQ quorum queue: it names the cursor to advance and
// the shard that records the assignments.
type DispatchConfig = machine.DispatchConfig

// Each assigned claim has decimal numbers in place of these bytes of a request's template.
const (
	ReceiptFirst = machine.FieldFirst // the first offset
	ReceiptCount = machine.FieldCount // the number of offsets, which are all live
	ReceiptTime  = machine.FieldTime  // Unix ms, on the node that proposed the transaction
)

// OpenDispatchConfig enables dispatch by the log for a shard, replacing any existing
// DispatchConfig.
func OpenDispatchConfig(sh Shard, d DispatchConfig) Op {
	return Put(dispatchConfigKey(sh), machine.DispatchConfigValue(&d))
}

// CloseDispatchConfig stops dispatch for a shard until the next OpenDispatchConfig. Registered
// consumers and their credit are kept.
func CloseDispatchConfig(sh Shard) Op { return Remove(dispatchConfigKey(sh)) }

// MarkDispatchConfig stops dispatch by replacing the shard's DispatchConfig with a marker.
// CloseDispatchConfig removes the marker, so a later OpenDispatchConfig can detect an intervening
// CloseDispatchConfig by requiring a unique marker.
func MarkDispatchConfig(sh Shard, mark string) Op {
	return Put(dispatchConfigKey(sh), []byte(machine.MarkVersion+mark))
}

// DispatchConfigMark returns the marker set by MarkDispatchConfig, or "". The returned condition
// holds until the shard's DispatchConfig or marker changes.
func (s *Store) DispatchConfigMark(sh Shard) (mark string, unchanged Condition) {
	key := dispatchConfigKey(sh)
	v, has := s.Get(key)
	if !has {
		return "", KeyAbsent(key)
	}
	if rest, isMark := bytes.CutPrefix(v, []byte(machine.MarkVersion)); isMark {
		mark = string(rest)
	}
	return mark, KeyIs(key, v)
}

// DropDispatchConfig is like CloseDispatchConfig, but also deletes the round-robin position.
func DropDispatchConfig(sh Shard) []Op { return []Op{CloseDispatchConfig(sh), Remove(turnKey(sh))} }

// HasHadDispatchConfig reports whether DropDispatchConfig would remove anything.
func (s *Store) HasHadDispatchConfig(sh Shard) bool {
	_, hasDispatchConfig := s.Get(dispatchConfigKey(sh))
	_, hasTurn := s.Get(turnKey(sh))
	return hasDispatchConfig || hasTurn
}

// HasDispatchConfigs reports whether any shard has a dispatch config, enabled or not.
func (s *Store) HasDispatchConfigs() bool {
	key, _, _ := s.Seek(machine.DispatchConfigPrefix)
	return strings.HasPrefix(key, machine.DispatchConfigPrefix)
}

func turnKey(sh Shard) string { return machine.DispatchKey(machine.TurnPrefix, sh, "") }
func dispatchConfigKey(sh Shard) string {
	return machine.DispatchKey(machine.DispatchConfigPrefix, sh, "")
}

// IsDispatchConfigOpen reports whether the shard has a dispatch config whose conditions hold.
func (s *Store) IsDispatchConfigOpen(sh Shard) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	_, isOpen := s.st.OpenDispatchConfig(sh)
	return isOpen
}

// Registration is a consumer registration for dispatch by the log. It counts the offsets assigned
// to the consumer. It corresponds to a consumer's checkout in a RabbitMQ quorum queue, and Request
// grants its credit.
type Registration struct {
	Shard Shard
	Name  string
}

func (t Registration) key(prefix string) string { return machine.DispatchKey(prefix, t.Shard, t.Name) }

// Take creates the registration, with a count of 0.
func (t Registration) Take() Op { return Put(t.key(machine.RegistrationPrefix), machine.Count(0)) }

// Request grants credit until the registration's count reaches limit. The limit is cumulative, so
// requests are idempotent. The values of the assigned claims are built from template.
func (t Registration) Request(limit int64, template []byte) Op {
	return Put(t.key(machine.RequestPrefix), machine.RequestValue(limit, template))
}

// Withdraw revokes the consumer's credit.
func (t Registration) Withdraw() Op { return Remove(t.key(machine.RequestPrefix)) }

// Leave unregisters the consumer and revokes its credit.
func (t Registration) Leave() []Op {
	return []Op{t.Withdraw(), Remove(t.key(machine.RegistrationPrefix))}
}

// LookAt returns how many offsets were assigned to a registration, whether the registration exists,
// and whether it has a pending request.
func (s *Store) LookAt(t Registration) (count int64, isTaken, asks bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	v, _ := s.st.KV.Get(t.key(machine.RegistrationPrefix))
	count, isTaken = machine.ParseCount(v)
	_, asks = s.st.KV.Get(t.key(machine.RequestPrefix))
	return count, isTaken, asks
}

// Registrations returns the registrations of all shards.
func (s *Store) Registrations() (all []Registration) {
	s.Scan(machine.RegistrationPrefix, func(key string, _ []byte) bool {
		if rest := key[len(machine.RegistrationPrefix):]; len(rest) >= 8 {
			all = append(all, Registration{Shard(binary.BigEndian.Uint64([]byte(rest[:8]))), rest[8:]})
		}
		return true
	})
	return all
}

const (
	// These are the size and operation limits for a proposal that dispatches. They leave ample room
	// in the entry for the operations that dispatch adds, and are part of the format.
	onAppendProposalMax, onAppendOpsMax = 8 << 20, MaxOps / 2
	// onAppendShardsMax is the limit that the proposer applies. It is lower because the proposer only
	// estimates the size.
	onAppendShardsMax = onAppendProposalMax / 2
)

// mayAssign reports whether an entry of the given size has space for dispatch's operations.
func (t *Txn) mayAssign(size int) bool {
	for i := range t.If {
		c := machine.ClauseOf(&t.If[i])
		size += opOverhead + len(c.Key) + len(c.Value)
	}
	return size <= onAppendShardsMax && len(t.Do) <= onAppendOpsMax
}

// noteDispatchConfigs adds to Txn.Assign each shard that the transaction appends to and that has a
// DispatchConfig. It clears Txn.Assign if the transaction cannot dispatch.
func (s *Store) noteDispatchConfigs(t *Txn, size int) {
	if s.follower == nil || len(t.Assign) == 0 && !s.HasDispatchConfigs() || !t.mayAssign(size) {
		t.Assign = nil
		return
	}
	t.Assign = slices.Clip(t.Assign)
	for i := 0; i < len(t.Do) && len(t.Assign) < machine.DispatchConfigsMax; i++ {
		if o := t.change(i); o.Kind == machine.OpAppend && !slices.Contains(t.Assign, o.Shard) {
			if _, has := s.Get(dispatchConfigKey(o.Shard)); has {
				t.Assign = append(t.Assign, o.Shard)
			}
		}
	}
	if len(t.Assign) > 0 {
		t.assignAt = time.Now().UnixMilli()
	} else {
		t.Assign = nil
	}
}

// validateAssignment refuses a transaction whose entry might exceed a limit after dispatch.
func (t *Txn) validateAssignment() error {
	switch {
	case len(t.Assign) > machine.DispatchConfigsMax:
		return &LimitError{"shards to dispatch from in a transaction", len(t.Assign), machine.DispatchConfigsMax}
	case len(t.Assign) > 0 && (len(t.Do) == 0 || len(t.Do) > onAppendOpsMax):
		return &InvalidError{"a transaction with Txn.Assign has no operations, or too many"}
	}
	return nil
}

// maxEntryBytes returns an upper bound on the size of the request's entry, including dispatch
// operations.
func (r *request) maxEntryBytes() int {
	if len(r.txn.Assign) > 0 {
		return r.size + machine.AssignBytes
	}
	return r.size
}

// maxEntryBatches returns an upper bound on the entry's batch count, including assigned claims.
func (r *request) maxEntryBatches() int {
	if r.txn.RangeClaim != nil {
		return 1
	}
	return r.txn.batches() + len(r.txn.Assign)
}
