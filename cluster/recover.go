package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs/dryfs"
)

// Survivor is the data directory of a stopped node, or a backup, from which a cluster can be
// recovered. It holds the directory's lock until Close.
type Survivor struct {
	Dir     string
	Node    string   // the directory's node; "" if unknown, as for a backup
	Order   string   // the identity of the replicated log that it followed
	Members []string // cluster members according to the log
	// Position is the last entry that can be recovered from the directory's log and replica
	// together. Other directories may still hold confirmed entries that this one lacks; see
	// Combine.
	Position uint64
	Beyond   uint64 // entries of the replicated log that the log has not applied yet
	Stranded uint64 // replica entries after a gap, which cannot be applied
	Detached bool   // the log was changed outside the replicated log
	// LacksBody means that the entry after Position refers to a missing body, which another node
	// may have.
	LacksBody bool

	lock    io.Closer
	at      position
	replica *replica // nil if the directory has no replica
	bodies  *bodyStore
	remains *remains // nil if no replica entries can be applied
}

var errUnfinished = errors.New("the directory holds an unfinished copy of another log")

// ErrNoOrder matches the error of Examine for a log that is empty, recovered, or a single node's.
var ErrNoOrder = errors.New("its log does not belong to a cluster")

// Examine locks a directory and determines how much can be recovered from it. It writes nothing.
func Examine(dir string) (_ *Survivor, err error) {
	s := &Survivor{Dir: dir}
	if s.lock, err = lockOrderDirForReading(dir); err != nil {
		return nil, err
	}
	if err := s.examine(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *Survivor) examine() error {
	h, err := readHome(s.Dir)
	if err != nil {
		return err
	}
	switch s.at, err = peekPosition(s.Dir); {
	case err != nil:
		return err
	case s.at.unfinished:
		return errUnfinished
	case s.at.identity == "":
		return noOrderError(h, s.at.last)
	}
	s.Node, s.Order, s.Detached = cmp.Or(h.Node, s.at.roster.NodeOf(h.server)), s.at.identity, s.at.detached != 0
	s.Members = slices.Sorted(maps.Keys(s.at.roster.Members))
	if s.replica = findReplica(s.Dir, s.Order); s.replica != nil {
		s.bodies, err = openBodyStore(bodyStoreOptions{fs: dryfs.New(), dir: bodiesDir(s.Dir), identity: s.Order, warnf: func(string, ...any) {}})
		if err != nil {
			return err
		}
	}
	return s.measure(remainsOf(s))
}

// logEnd returns the last proposal number that the log has applied from the replicated log.
func (s *Survivor) logEnd() uint64 { return cmp.Or(s.at.detached, s.at.last) }

// measure computes how far the log can advance with the given replica entries, which may be nil.
func (s *Survivor) measure(from *remains) error {
	s.remains, s.Position, s.LacksBody = from, s.logEnd()>>roster.PlaceBits, false
	if from == nil {
		return nil
	}
	end, _ := from.split(s.logEnd())
	trial := s.newReplicatedLog() // only a roster can tell which bodies are needed
	defer trial.out.close()
	trial.roster = s.at.roster.Clone()
	trial.begin(s.at.last)
	reached, highest, err := s.readRemaining(func(sequence uint64, message []byte) error {
		return trial.message(context.Background(), sequence, message, func(uint64, []byte) error { return nil })
	})
	if s.Detached || reached < end {
		s.remains, reached = nil, end
	}
	s.Beyond, s.Stranded = reached-end, max(highest, reached)-reached
	s.Position += s.Beyond
	return err
}

func noOrderError(h home, last uint64) error {
	switch {
	case last == 0:
		return fmt.Errorf("%w, and is empty; leave it out, and examine the nodes that still have their logs", ErrNoOrder)
	case h.Replaces != "":
		return fmt.Errorf("%w, because it was recovered or restored already; continue with the next step", ErrNoOrder)
	}
	return fmt.Errorf("%w, so a new cluster can start from it without recovery", ErrNoOrder)
}

// readRemaining visits the entries that the log needs next, in order, up to the first gap. It
// returns the last sequence visited, and the highest sequence in any replica.
func (s *Survivor) readRemaining(visit natsd.Visitor) (reached, highest uint64, err error) {
	end, _ := s.remains.split(s.at.last)
	fits := func(sequence uint64, c *roster.Chunk) bool { return sequence != end || s.at.endsWith(c) }
	reached, highest, err = s.remains.readFrom(s.at.resumesAt(s.remains.numbering), fits, visit)
	if s.LacksBody = errtype.Is[*missingBodyError](err); s.LacksBody {
		err = nil // treat a missing body as a gap
	}
	return reached, highest, err
}

func (s *Survivor) Close() error {
	if s.bodies != nil {
		s.bodies.close()
		s.bodies = nil
	}
	return s.lock.Close()
}

// Furthest returns the survivor that has the most entries of the replicated log. Among equals it
// prefers a log that was not changed outside the replicated log.
func Furthest(all []*Survivor) (*Survivor, error) {
	best := all[0]
	for _, s := range all[1:] {
		if s.Order != best.Order {
			return nil, fmt.Errorf("%s and %s follow different replicated logs: specify directories of the same cluster", best.Dir, s.Dir)
		}
		if s.Position > best.Position || s.Position == best.Position && best.Detached && !s.Detached {
			best = s
		}
	}
	return best, nil
}

// Combine returns the survivor to recover, and gives it access to the entries and bodies of all the
// others, which must stay open. Its Position and Stranded then count those too.
//
// One directory may not have every confirmed entry. A replica that was catching up has new entries
// without the old ones, and a former leader's replica may end in entries that were overwritten
// elsewhere.
func Combine(all []*Survivor) (*Survivor, error) {
	furthest, err := Furthest(all)
	attached := slices.DeleteFunc(slices.Clone(all), func(s *Survivor) bool { return s.Detached })
	if err != nil || len(all) == 1 || len(attached) == 0 {
		return furthest, err
	}
	// Start from the longest log. Logs hold only committed entries, including those that the
	// replicas have trimmed.
	base := slices.MaxFunc(attached, func(a, b *Survivor) int {
		return cmp.Or(cmp.Compare(a.logEnd(), b.logEnd()), cmp.Compare(a.Position, b.Position))
	})
	if err := base.measure(remainsOf(all...)); err != nil {
		return nil, err
	}
	if furthest.Detached && furthest.Position > base.Position {
		return furthest, nil
	}
	return base, nil
}

// Recover applies the remaining replica entries to the log, and converts it to a standalone log. It
// returns the old replica's new folder, if any. It is safe to repeat after a crash.
func (s *Survivor) Recover(ctx context.Context) (aside string, err error) {
	if err := s.lockForWriting(); err != nil {
		return "", err
	}
	if s.remains != nil {
		if err := s.applyRemains(ctx); err != nil {
			return "", fmt.Errorf("applying the rest of the replicated log: %w", err)
		}
	}
	if aside, err = setReplicaAside(s.Dir, bodiesFolder); err != nil {
		return "", err
	}
	if err := (home{Replaces: s.Order}).write(s.Dir); err != nil {
		return "", err
	}
	return aside, endReplicatedLog(ctx, logstore.Options{Dir: s.Dir, Offline: true})
}

// lockForWriting replaces Examine's lock, which has no effect if the directory has no lock file.
func (s *Survivor) lockForWriting() error {
	err := s.lock.Close()
	s.lock = io.NopCloser(nil)
	if err != nil {
		return err
	}
	lock, err := lockDirectory(s.Dir)
	if err == nil {
		s.lock = lock
	}
	return err
}

// endReplicatedLog removes the replicated log's identity and members from a log, and ends all
// epochs. Epoch counters are kept, so that old claims are recognized as expired.
func endReplicatedLog(ctx context.Context, so logstore.Options) (err error) {
	s, err := logstore.Open(so)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	r, err := roster.Load(s)
	if err != nil {
		return err
	}
	ops := []logstore.Op{logstore.Remove(identityKey), logstore.Remove(detachedKey), logstore.Remove(leaderKey)}
	for name, w := range r.Writers {
		w.Live, w.Parts = false, 0
		ops = append(ops, logstore.Put(roster.WriterPrefix+name, w.Encode()), logstore.Remove(roster.MemberPrefix+name))
	}
	for name, m := range r.Members {
		ops = append(ops, logstore.Put(formerIDPrefix+name, strconv.AppendInt(nil, int64(m.ID), 10)))
	}
	_, err = s.Commit(ctx, logstore.Txn{Do: ops})
	return err
}

// The key formerIDPrefix + node name holds the id that the node had before a recovery. Kafka's Java
// client keeps its connections by broker id, and would keep asking the wrong node if two nodes
// swapped their ids.
const formerIDPrefix = "cluster/former-id/"

// formerID returns the id that this node asks for when it first joins a recovered cluster, or 0.
func (n *Node) formerID() int32 {
	if _, isMember := n.store.Get(roster.MemberPrefix + n.o.Node); isMember {
		return 0
	}
	value, _ := n.store.Get(formerIDPrefix + n.o.Node)
	id, _ := strconv.ParseInt(string(value), 10, 32) // 0 without the key
	return int32(id)
}

// LastGeneration returns the highest Node.Generation that a log has seen, or 0 if it was never a
// cluster's.
func LastGeneration(s *logstore.Store) (generation uint64) {
	s.Scan(roster.WriterPrefix, func(_ string, value []byte) bool {
		w, _ := roster.ParseWriter(value) // a damaged writer has epoch 0
		generation += 2 * w.Epoch
		return true
	})
	return generation
}
