package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
)

// replay is the logstore.Sequencer that feeds a log from a stopped server's copy of the replicated
// log. It validates chunks with the same code as a running node, and rejects new proposals.
type replay struct {
	logstore.WithoutPeers
	replicated *replicatedLog
	from       *Survivor
	done       chan error // gets one value when everything is delivered
}

func (r *replay) Propose(context.Context, []byte) error { return errNotJoined }
func (r *replay) Available() error                      { return errNotJoined }
func (r *replay) Attach(s *logstore.Store) error        { return r.replicated.Attach(s) }

func (r *replay) Follow(ctx context.Context, after uint64, deliver func(uint64, []byte) error) error {
	r.replicated.begin(after)
	_, _, err := r.from.readRemaining(func(sequence uint64, message []byte) error {
		return r.replicated.message(ctx, sequence, message, deliver)
	})
	r.done <- err
	<-ctx.Done()
	return err
}

// newReplicatedLog returns an offline replicatedLog that reads bodies only from the stopped nodes'
// directories.
func (s *Survivor) newReplicatedLog() *replicatedLog {
	r := newReplicatedLog(&Options{}, nil, &stream{numbering: s.remains.numbering, identity: s.Order}, nil)
	r.findBody = func(_ context.Context, sequence uint64, c *roster.Chunk) (roster.Body, error) {
		for _, store := range s.remains.bodies {
			if b, ok, _ := store.get(c.Named); ok { // treat a corrupt body as missing
				return b, nil
			}
		}
		return roster.Body{}, &missingBodyError{c.Named, c.Writer, sequence}
	}
	return r
}

// applyRemains applies the replica entries that the log does not have yet.
func (s *Survivor) applyRemains(ctx context.Context) error {
	r := &replay{replicated: s.newReplicatedLog(), from: s, done: make(chan error, 1)}
	defer r.replicated.out.close()
	store, err := logstore.Open(logstore.Options{Dir: s.Dir, Sequencer: r, Offline: true})
	if err != nil {
		return err
	}
	return errors.Join(r.await(ctx, store), store.Close())
}

// await waits until the log has applied all entries. Closing the log afterwards makes them durable.
func (r *replay) await(ctx context.Context, s *logstore.Store) error {
	for delivered := false; ; {
		select {
		case err := <-r.done:
			if err != nil {
				return err
			}
			delivered = true
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(retryPause):
		}
		switch _, pending := s.Following(); {
		case delivered && pending == 0:
			return nil
		case s.WaitsForSpace():
			return errors.New("the disk is full: free disk space and run the command again")
		}
	}
}
