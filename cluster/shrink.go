package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/datadir"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// A node whose disk is full of its own log cannot apply the acknowledgements that would free space,
// because the earlier messages do not fit. Once the log of the other members has shrunk enough, the
// node deletes its own log and copies theirs.

// shrinkEvery is how often a node with a full disk asks for the size of the other members' log.
const shrinkEvery = 3 * time.Second

// freeSpaceRequest asks the members to reclaim the space of deleted messages, for a smaller copy.
type freeSpaceRequest struct {
	Node string `json:"node"`
	// Forgoes means that the node will copy a log, so the replicated log need not retain entries
	// for it.
	Forgoes bool `json:"forgoes,omitempty"`
}

func (r freeSpaceRequest) send(nc *nats.Conn, o *Options) {
	text, _ := json.Marshal(r)          // cannot fail
	nc.Publish(o.subject("room"), text) // the node asks again
}

func (n *Node) handleFreeSpaceRequest(m *nats.Msg) {
	var r freeSpaceRequest
	if json.Unmarshal(m.Data, &r) != nil {
		return
	}
	n.store.Reclaim()
	if r.Forgoes {
		n.view.note(r.Node, func(c *contact) { c.beat.forgoes = true }) // valid until the node's next heartbeat
	}
}

// logSize describes a member's log in a joinInfo. Older releases omit it.
type logSize struct {
	Bytes   int64             `json:"bytes"`   // size of a copy of the log
	Order   int64             `json:"order"`   // bytes of the replicated log, if this member leads
	Members int               `json:"members"` // cluster size
	Writers map[string][]byte `json:"writers"`
}

func (n *Node) logSize(members int) *logSize {
	return &logSize{n.store.Stats().CopyBytes, n.streamBytes.Load(), members, n.writerKeys()}
}

// writerKeys returns the keys under roster.WriterPrefix with their values.
func (n *Node) writerKeys() map[string][]byte {
	keys := map[string][]byte{}
	n.store.Scan(roster.WriterPrefix, func(key string, v []byte) bool {
		keys[key] = bytes.Clone(v)
		return true
	})
	return keys
}

// largestLog returns the largest log size reported by this cluster's writable members, or nil if
// none reports one. majority reports whether the responding members form a majority.
func largestLog(answers []greeting, identity string) (largest *logSize, majority bool) {
	count := 0
	for _, g := range answers {
		if g.JoinInfo == nil || g.Identity != identity {
			continue
		}
		count++
		if l := g.JoinInfo.Log; l != nil && largest == nil {
			largest = l
		} else if l != nil {
			largest.Bytes, largest.Order = max(largest.Bytes, l.Bytes), max(largest.Order, l.Order)
		}
	}
	return largest, largest != nil && 2*count > largest.Members
}

// logBytes returns the disk space that deleting the log in dir would free.
func logBytes(fsys vfs.FS, dir string) (total int64) {
	names, _ := fsys.List(dir) // on error, count nothing
	for _, name := range names {
		info, _ := fsys.Stat(filepath.Join(dir, name))
		if strings.HasSuffix(name, datadir.SegmentSuffix) || strings.HasSuffix(name, datadir.CheckpointSuffix) {
			total += info.Size
		} else if name == datadir.CleaningReserve {
			total += info.Allocated // the file is sparse if preallocation is unsupported
		}
	}
	return total
}

// treeBytes returns the size of all files below a directory.
func treeBytes(dir string) (total int64) {
	filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error { // errors are skipped
		if err == nil && !e.IsDir() {
			if info, err := e.Info(); err == nil {
				total += info.Size()
			}
		}
		return nil
	})
	return total
}

// askOthers sends a freeSpaceRequest and returns the greetings, while the embedded server is down.
func (p *Peer) askOthers(ctx context.Context, r freeSpaceRequest) ([]greeting, error) {
	if len(p.o.External) > 0 {
		r.send(p.b.nc, &p.o)
		return sayHello(ctx, p.b.nc, &p.o, helloWait)
	}
	if err := p.b.shutDown(); err != nil { // the temporary discovery server needs the port
		return nil, err
	}
	return p.scoutWith(func(nc *nats.Conn) { r.send(nc, &p.o) })
}

// discardLog deletes this node's log to free disk space. It does so only if space is low, a
// majority of the members has all the log's entries, and a copy of their log will fit.
func (p *Peer) discardLog(ctx context.Context) error {
	dir, margin := p.o.Dir, defaultFreeMin(p.o.Dir)
	free, err := vfs.OS.Free(dir)
	own, replica := logBytes(vfs.OS, dir), treeBytes(OrderDir(dir))
	freeSpace := free + own + replica - margin
	if err != nil || free >= margin || freeSpace <= 0 || p.home.Identity == "" {
		return err
	}
	answers, err := p.askOthers(ctx, freeSpaceRequest{p.o.Node, p.forgoes})
	theirs, majority := largestLog(answers, p.home.Identity)
	if p.forgoes = majority && theirs.Bytes <= freeSpace; !p.forgoes || theirs.Bytes+theirs.Order > freeSpace {
		return err
	}
	if own == 0 {
		return p.discardReplica(replica, margin)
	}
	at, err := readPosition(logstore.Options{Dir: dir, Offline: true})
	covered := at.identity == p.home.Identity && at.roster != nil && at.detached == 0 && !at.exceeds(theirs.Writers)
	if !covered && !at.unfinished {
		return fmt.Errorf("its log cannot be replaced, because it may hold messages that the cluster lacks (%v)", err)
	}
	p.o.log.Warnf("deleting this node's log (%d MiB) to free disk space; it will copy another node's log (%d MiB)",
		own>>20, theirs.Bytes>>20)
	return logstore.Abandon(vfs.OS, dir)
}

// discardReplica removes the embedded server's files if they are what fills the disk. The node then
// returns as a new voter, like one that has lost its disk.
func (p *Peer) discardReplica(size, margin int64) error {
	if size < margin {
		return nil
	}
	p.o.log.Warnf("deleting this node's replica (%d MiB) to free disk space", size>>20)
	aside, err := setReplicaAside(p.o.Dir, bodiesFolder)
	if err != nil {
		return err
	}
	return os.RemoveAll(aside)
}

// freeSpaceForCopy returns the space available for a copy if the current log is kept, and if it is
// deleted.
func freeSpaceForCopy(so logstore.Options) (ifKept, ifDeleted int64) {
	fsys := so.FS
	if fsys == nil {
		fsys = vfs.OS
	}
	free, err := fsys.Free(so.Dir)
	if err != nil {
		free = 1 << 60 // assume enough; the copy fails if not
	}
	ifKept = free - min(max(so.FreeMin, 0), defaultFreeMin(so.Dir))/2
	return ifKept, ifKept + logBytes(fsys, so.Dir)
}

// awaitSmallerLog waits until the other members' log fits in the available space. It also returns
// if no member reports its size.
func (n *Node) awaitSmallerLog(ctx context.Context, size int64, freeSpace func() int64) error {
	for {
		why := fmt.Sprintf("not enough disk space to copy another node's log: %d MiB needed, %d MiB "+
			"available; this node joins when messages are consumed or disk space is freed", size>>20, max(freeSpace(), 0)>>20)
		n.o.Errorf("%s", why)
		n.o.noteWait(why)
		freeSpaceRequest{n.o.Node, true}.send(n.p.b.nc, n.o)
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(shrinkEvery):
		}
		answers, err := sayHello(ctx, n.p.b.nc, n.o, helloWait)
		theirs, _ := largestLog(answers, n.s.identity)
		if err != nil || theirs == nil || theirs.Bytes <= freeSpace() {
			return err
		}
		size = theirs.Bytes
	}
}
