package direct

import (
	"cmp"
	"math"
	"time"
)

const (
	// BatchMin is the size of the smallest batch that is worth a remote reference. With the conditions
	// of its commit, a remote reference takes as much of the replicated log as a batch of about 250
	// bytes. Longer names and more settings of the topic add to that.
	BatchMin = 320

	// A node becomes busy at busyFactor large writes per second (1 MiB/s by default), and stays busy
	// until its traffic halves. Less traffic is not worth the requests.
	busyFactor = 4

	// firstUpload is the assumed upload time before the node's first upload.
	firstUpload = 50 * time.Millisecond
	// SlowAnswer is the bucket response time from which an upload counts as slow. It excludes the time
	// for sending, because writing through the log would make a busy link busier.
	SlowAnswer = 3 * time.Second
	// The bucket counts as slow after slowInARow slow uploads. A producer waits at most 15 s for them,
	// and Kafka clients time out after 30 s.
	slowInARow = 3
)

type Limits struct {
	Large  int           // bytes from which a write is always uploaded
	Linger time.Duration // of a pack
}

// Node tracks a node's direct traffic and its bucket's latency. The zero value is an idle node.
type Node struct {
	rate   float64 // bytes a second, averaged over about a second
	at     time.Time
	isBusy bool
	upload time.Duration // a moving average
	slow   int           // consecutive slow uploads
	log    logTimes
}

// Choose decides whether to upload a write, given the bytes and messages in its batches of at least
// BatchMin. Without a producer, only a large write is uploaded.
func (n *Node) Choose(now time.Time, l Limits, from *Producer, bytes, messages int) Way {
	way := n.choose(now, l, from, bytes, messages)
	from.noteWay(way)
	return way
}

func (n *Node) choose(now time.Time, l Limits, from *Producer, bytes, messages int) Way {
	isBusy, wait := n.add(now, l, bytes), n.wait(l)
	d := delays{wait, n.log.commit, n.log.isSlowerThan(now, wait)}
	switch {
	case from.isLate(now):
		return Refused
	case bytes >= l.Large && (from == nil || bytes/max(messages, 1) >= l.Large):
		from.noteLargeMessages(now, bytes)
		return Uploaded
	case bytes >= l.Large:
		return from.chooseLarge(now, bytes, d)
	case !isBusy:
		from.Restart()
		return Quiet
	case from == nil:
		return Throttling
	}
	return from.chooseSmall(now, bytes, d)
}

// wait returns how long a write waits for its pack.
func (n *Node) wait(l Limits) time.Duration { return l.Linger + cmp.Or(n.upload, firstUpload) }

func average(old, last time.Duration) time.Duration { return (3*cmp.Or(old, last) + last) / 4 }

// MayUpload reports whether Choose may upload a write of this size.
func (n *Node) MayUpload(now time.Time, l Limits, bytes int) bool {
	return bytes >= BatchMin && (bytes >= l.Large || n.add(now, l, 0))
}

// add counts bytes, and reports whether the node is busy, by its traffic or by the log's speed.
func (n *Node) add(now time.Time, l Limits, bytes int) bool {
	n.rate = n.rate*math.Exp(-max(now.Sub(n.at), 0).Seconds()) + float64(bytes)
	least := float64(busyFactor * l.Large)
	if n.isBusy {
		least /= 2
	}
	n.at, n.isBusy = now, n.rate >= least
	return n.isBusy || n.log.wasSlow(now)
}

// Rate returns the bytes of about the last second.
func (n *Node) Rate() int { return int(n.rate) }

// NoteUpload records a successful upload, and reports whether the bucket is slow.
func (n *Node) NoteUpload(took, answer time.Duration) (isSlow bool) {
	n.upload = average(n.upload, took)
	n.slow++
	if answer < SlowAnswer {
		n.slow = 0
	}
	return n.slow >= slowInARow
}

// UploadTime returns how long the last uploads took, or 0 if there was none.
func (n *Node) UploadTime() time.Duration { return n.upload }
