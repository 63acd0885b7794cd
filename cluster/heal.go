package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
)

// A node repairs a damaged batch online by fetching it from another member. If that fails, it
// replaces its whole log with a copy of theirs.

const (
	// fetchRounds is how many times all members are asked for a batch, since they may be a little
	// behind.
	fetchRounds = 5
	// replaceAfter is how long damage may last before the node copies another node's log.
	replaceAfter = 15 * time.Second
)

// batchRequest asks for a piece of the result of logstore.Store.StoredBatch.
type batchRequest struct {
	Identity string         `json:"identity"`
	Shard    logstore.Shard `json:"shard"`
	Base     int64          `json:"base"`
	Since    uint64         `json:"since"`
	Off      int            `json:"off"`
}

type batchPiece struct {
	Seq  uint64 `json:"seq"`
	Size int    `json:"size"` // size of the whole batch
	Data []byte `json:"data"`
	Err  string `json:"error,omitempty"`
}

func (n *Node) serveBatch(m *nats.Msg) {
	var r batchRequest
	if json.Unmarshal(m.Data, &r) != nil || r.Identity != n.s.identity || r.Off < 0 {
		reply(m, batchPiece{Err: "the node follows another replicated log"})
		return
	}
	batch, seq, err := n.store.StoredBatch(r.Shard, r.Base, r.Since)
	if err != nil {
		reply(m, batchPiece{Err: err.Error()})
		return
	}
	rest := batch[min(r.Off, len(batch)):]
	reply(m, batchPiece{Seq: seq, Size: len(batch), Data: rest[:min(len(rest), copyPiece)]})
}

// FetchBatch implements logstore.Sequencer. The log verifies the batch.
func (r *replicatedLog) FetchBatch(ctx context.Context, sh logstore.Shard, base int64, since uint64) ([]byte, uint64, error) {
	request := batchRequest{Identity: r.s.identity, Shard: sh, Base: base, Since: since}
	waits := map[string]time.Duration{} // per-node timeouts, which grow after each expiry
	for round := 1; ; round++ {
		var errs []error
		for _, m := range r.live() {
			if m.Name == r.o.Node {
				continue
			}
			wait := max(waits[m.Name], quietAfter+r.o.disks.times(syncsPerQuery))
			batch, seq, err := r.fetchFrom(ctx, m.Name, request, wait)
			if err == nil {
				return batch, seq, nil
			}
			if errors.Is(err, context.DeadlineExceeded) {
				waits[m.Name] = 3 * wait
			}
			errs = append(errs, fmt.Errorf("node '%s': %w", m.Name, err))
		}
		if round == fetchRounds || ctx.Err() != nil {
			return nil, 0, fmt.Errorf("cannot fetch the batch from any of the %d other live nodes: %v", len(errs), errs)
		}
		time.Sleep(retryPause)
	}
}

// fetchFrom downloads a batch from one node. wait is the timeout for each piece.
func (r *replicatedLog) fetchFrom(ctx context.Context, node string, request batchRequest, wait time.Duration) (batch []byte, seq uint64, err error) {
	for size := -1; len(batch) != size; {
		request.Off = len(batch)
		text, _ := json.Marshal(request) // cannot fail
		try, cancel := context.WithTimeout(ctx, wait)
		m, err := r.b.nc.RequestWithContext(try, r.o.subject("batch."+node), text)
		cancel()
		var piece batchPiece
		if err == nil {
			err = json.Unmarshal(m.Data, &piece)
		}
		switch {
		case err != nil:
			return nil, 0, err
		case piece.Err != "":
			return nil, 0, errors.New(piece.Err)
		case size >= 0 && piece.Size != size || len(piece.Data) == 0 && piece.Size != 0:
			return nil, 0, errors.New("the cleaner rewrote the batch during the transfer")
		}
		batch, size, seq = append(batch, piece.Data...), piece.Size, piece.Seq
	}
	return batch, seq, nil
}

// errDamagedMeanwhile makes Peer.Open examine the log again.
var errDamagedMeanwhile = errors.New("damage was found in the log during startup")

// afterFailedOpen returns errDamagedMeanwhile if the log became corrupt during startup and can be
// replaced. Otherwise it returns err.
func (n *Node) afterFailedOpen(so logstore.Options, err error) error {
	if !errtype.Is[*logstore.CorruptError](err) || n.held == nil && n.p.home.Identity == "" {
		return err
	}
	n.o.Errorf("%v: %v", errDamagedMeanwhile, err)
	if n.held != nil { // the log was just copied, so it can be discarded
		n.held.close()
		if err := logstore.Abandon(so.FS, so.Dir); err != nil {
			return err
		}
	}
	return errDamagedMeanwhile
}

// damagedMembers returns the live members that have failed to heal their log, ordered by name.
func (s situation) damagedMembers() []string {
	return s.names(func(p peerState) bool { return p.Live && p.beatIsCurrent() && p.beat.Damaged })
}

// watchDamage ends this node's epoch if its log stays damaged and can be replaced. Nodes do that
// one at a time, and only while the others are a majority and one of them has an intact log.
func (n *Node) watchDamage() {
	since := time.Now()
	n.every(faultEvery, func() {
		damage := n.store.Damage()
		if damage == nil {
			since = time.Now()
			return
		}
		damaged, live, members := n.situation(time.Now()).damagedMembers(), len(n.Live()), len(n.Members())
		if time.Since(since) < replaceAfter || n.store.Available() != nil || 2*(live-1) <= members ||
			len(damaged) == 0 || damaged[0] != n.o.Node || len(damaged) == live {
			return
		}
		n.p.mu.Lock()
		n.p.logDamage = damage
		n.p.mu.Unlock()
		n.replicated.lose(fmt.Errorf("replacing this node's damaged log with a copy from another node: %w", damage))
	})
}
