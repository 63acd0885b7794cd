package cluster

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// subjectNotice carries notices to all nodes, outside the stream. Older releases do not listen.
const subjectNotice = "notice"

// notice tells the other nodes that a chunk has joined a round (rounds.go).
//
//	u8 1 if the chunk opens the round | u64 incarnation | u64 number | the writer's name
type notice struct {
	writer string
	chunk  chunkRef
	opens  bool
}

const noticeHeader = 17

func (n notice) encode() []byte {
	b := make([]byte, 1, noticeHeader+len(n.writer))
	if n.opens {
		b[0] = 1
	}
	b = binary.LittleEndian.AppendUint64(b, n.chunk.incarnation)
	b = binary.LittleEndian.AppendUint64(b, n.chunk.number)
	return append(b, n.writer...)
}

func parseNotice(b []byte) (n notice, ok bool) {
	if len(b) <= noticeHeader {
		return n, false
	}
	u := binary.LittleEndian.Uint64
	return notice{writer: string(b[noticeHeader:]), chunk: chunkRef{u(b[1:]), u(b[9:])}, opens: b[0] == 1}, true
}

// shareRounds exchanges notices until the node closes. It does nothing with cluster.nats, whose
// disks this node cannot measure.
func (n *Node) shareRounds() {
	if n.p.b.srv == nil {
		return
	}
	out, nc, subject := n.replicated.out, n.p.b.nc, n.o.subject(subjectNotice)
	sub, err := nc.Subscribe(subject, func(m *nats.Msg) {
		if heard, ok := parseNotice(m.Data); ok && heard.writer != n.o.Node {
			out.noticed(heard, time.Now())
		}
	})
	if err != nil {
		return // The connection is closed, so nothing can be sent either.
	}
	syncTime := func() time.Duration {
		if n.targetReplicas.Load() == 1 { // a stream without Raft syncs each chunk by itself
			return 0
		}
		return time.Duration(n.p.b.syncTime.Load())
	}
	// Notices are best effort.
	out.useRounds(syncTime, func(own notice) { nc.Publish(subject, own.encode()) })
	<-n.ctx.Done()
	sub.Unsubscribe() // the connection may be gone
}

// timedFS records the duration of the latest fsync on its files.
type timedFS struct {
	vfs.FS
	took *atomic.Int64
}

type timedFile struct {
	vfs.File
	took *atomic.Int64
}

func (t timedFS) Create(name string) (vfs.File, error) {
	f, err := t.FS.Create(name)
	if err != nil {
		return nil, err
	}
	return timedFile{f, t.took}, nil
}

func (t timedFile) Sync() error {
	began := time.Now()
	err := t.File.Sync()
	t.took.Store(int64(time.Since(began)))
	return err
}
