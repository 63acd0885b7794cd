package logbench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

// childReport is a status report that the child process sends to its parent as a line of JSON.
type childReport struct {
	Progress string  `json:",omitempty"`
	Ready    bool    `json:",omitempty"` // the statistics are complete
	Empty    int64   // resident bytes with nothing in the log
	Resident int64   // current resident bytes
	Peak     int64   // peak resident bytes
	Seconds  float64 // time to open the log and read its first and last record
}

// Hold is the child process of the "waiting" measurement. `fill DIR MESSAGES SEGMENT_BYTES` fills a
// log, and waits until it is killed or its input ends. `start DIR` measures opening that log.
func Hold(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	tell := json.NewEncoder(out).Encode
	switch {
	case len(args) == 4 && args[0] == "fill":
		messages, err := strconv.Atoi(args[2])
		if err != nil {
			return err
		}
		segmentBytes, err := strconv.ParseInt(args[3], 10, 64)
		if err != nil {
			return err
		}
		if err := holdFull(ctx, args[1], messages, segmentBytes, tell); err != nil {
			return err
		}
		_, err = io.Copy(io.Discard, in)
		return err
	case len(args) == 2 && args[0] == "start":
		return holdStarted(args[1], tell)
	}
	return fmt.Errorf("invalid arguments for the benchmark's child process: %q", args)
}

const (
	fillWriters = 16
	fillAtOnce  = 64  // single-message batches per transaction
	fillSize    = 100 // bytes of a message
)

// holdFull fills a log and leaves it open.
func holdFull(ctx context.Context, dir string, messages int, segmentBytes int64, tell func(any) error) error {
	s, err := logstore.Open(logstore.Options{Dir: dir, SegmentBytes: segmentBytes})
	if err != nil {
		return err
	}
	sh, err := newShard(s)
	if err != nil {
		return err
	}
	var h childReport
	if h.Empty, _, err = resident(); err != nil {
		return err
	}
	batch, err := payload(1, fillSize)
	if err != nil {
		return err
	}
	var (
		writers  sync.WaitGroup
		errs     [fillWriters]error
		taken    atomic.Int64
		reported sync.Mutex
	)
	ops := make([]logstore.Op, fillAtOnce)
	for i := range ops {
		ops[i] = logstore.AppendBatch(sh, batch)
	}
	tenth := int64(max(messages/10, 1))
	for w := range fillWriters {
		writers.Go(func() {
			for errs[w] == nil {
				after := taken.Add(fillAtOnce)
				n := min(fillAtOnce, int64(messages)-after+fillAtOnce)
				if n <= 0 {
					return
				}
				_, errs[w] = s.Commit(ctx, logstore.Txn{Do: ops[:n], Wait: logstore.Relaxed})
				if after/tenth > (after-fillAtOnce)/tenth {
					reported.Lock()
					tell(childReport{Progress: thousands(float64(after/tenth*tenth)) + " messages wait"})
					reported.Unlock()
				}
			}
		})
	}
	writers.Wait()
	if err := errors.Join(append(errs[:], s.Sync(ctx))...); err != nil {
		return err
	}
	if h.Resident, h.Peak, err = resident(); err != nil {
		return err
	}
	h.Ready = true
	return tell(h)
}

// holdStarted measures startup, which ends when the first and the last record have been read.
func holdStarted(dir string, tell func(any) error) error {
	began := time.Now()
	s, err := logstore.Open(logstore.Options{Dir: dir})
	if err != nil {
		return err
	}
	value, _ := s.Get("shard")
	sh, err := logstore.ParseShardValue(value)
	if err != nil {
		return err
	}
	first, next, err := s.Bounds(sh)
	if err != nil {
		return err
	}
	for _, offset := range []int64{first, next - 1} {
		c, err := s.Read(sh, offset, 1, nil)
		if err != nil {
			return err
		}
		if len(c.Batches) == 0 || c.Batches[0].BaseOffset() != offset {
			return fmt.Errorf("offset %d is missing from the range %d to %d", offset, first, next)
		}
	}
	h := childReport{Ready: true, Seconds: time.Since(began).Seconds()}
	if h.Resident, h.Peak, err = resident(); err != nil {
		return err
	}
	return tell(h) // the store stays open until the parent kills this process
}
