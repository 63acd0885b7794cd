package cluster

import (
	"context"
	"crypto/rand"
	"encoding/base32"
	"encoding/binary"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// Options say how a node takes part in a cluster. The zero value of every field but Name, Node, Dir
// and Listen or External stands for its default.
type Options struct {
	Name string // of the cluster: the same on all nodes; letters, digits, - and _
	Node string // this node's name; letters, digits, - and _
	Dir  string // the data directory: the log's, with what the embedded server keeps in the folder order

	Listen    string      // HOST:PORT where the other nodes' servers connect to this one's
	Advertise string      // what they are told instead of Listen; default: Listen
	Seeds     []string    // HOST:PORT of the nodes, this one may be among them
	Secret    string      // that all nodes share
	External  []string    // URLs of a NATS cluster that is operated elsewhere, instead of the embedded one
	TLS       Credentials // nil: nothing is encrypted

	Replicas     int           // copies of the replicated log; default 3
	StreamBytes  int64         // how large the replicated log may grow; default 8 GiB
	BacklogBytes int64         // how much of it is kept for nodes that are away; default an eighth of StreamBytes
	GoneAfter    time.Duration // after how much silence a node is declared gone; default 10 s
	// DiskTimeout is how long the disk may hang before the node leaves; default 8 s, negative: for
	// ever.
	DiskTimeout time.Duration
	// Bodies makes the node send large chunks beside the replicated log, once all members read
	// them. Every node with an embedded server keeps and reads the bodies of others, whatever this
	// says.
	Bodies bool
	// Settings should be the same on all nodes. Nodes warn when they differ.
	Settings map[string]string
	// Logger receives the log lines. Without it Logf does, for all levels. Both may be nil.
	Logger *slog.Logger
	Logf   func(format string, args ...any)
	log    logging.Printer // writes to Logger or Logf
	// Errorf, if set, receives the errors instead.
	Errorf func(format string, args ...any)

	scoutLimit time.Duration // replaces the constant in tests
	waiting    *atomic.Value // the string of Peer.Waiting
	watched    vfs.FS        // the disk of DiskTimeout; tests replace it

	disks *slowDisks
	// These functions are the Peer's, and nil until its server runs.
	lacksMajority, othersServe func(context.Context) bool
	isTied, isDeadlocked       func() bool
}

var namePattern = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)

// CheckName returns why a cluster or node cannot have this name.
func CheckName(name string) error {
	if !namePattern.MatchString(name) {
		return fmt.Errorf("invalid node or cluster name %q: use 1 to 64 letters, digits, - or _", name)
	}
	return nil
}

func (o Options) withDefaults() (Options, error) {
	for what, name := range map[string]string{"cluster.name": o.Name, "node": o.Node} {
		if err := CheckName(name); err != nil {
			return o, fmt.Errorf("%s: %w", what, err)
		}
	}
	if (o.Listen == "") == (len(o.External) == 0) {
		return o, fmt.Errorf("a node needs either cluster.listen, for the embedded NATS server, or cluster.nats, for an external one")
	}
	if o.Replicas == 0 {
		o.Replicas = 3
	}
	if o.StreamBytes == 0 {
		o.StreamBytes = 8 << 30
	}
	if o.BacklogBytes == 0 {
		o.BacklogBytes = o.StreamBytes / 8
	}
	if o.GoneAfter == 0 {
		o.GoneAfter = 10 * time.Second
	}
	if o.DiskTimeout == 0 {
		o.DiskTimeout = 8 * time.Second
	}
	if o.watched == nil {
		o.watched = vfs.OS
	}
	o.log = logging.To(o.Logger, o.Logf)
	o.Logf = o.log.Infof
	if o.Errorf == nil {
		o.Errorf = o.log.Errorf
	}
	o.waiting, o.disks = new(atomic.Value), &slowDisks{hangsAfter: o.DiskTimeout}
	return o, nil
}

// noteWait sets what Peer.Waiting returns.
func (o *Options) noteWait(text string) {
	if o.waiting != nil {
		o.waiting.Store(text)
	}
}

func randomText(n int) string {
	b := make([]byte, n)
	rand.Read(b) // crypto/rand does not fail
	return strings.ToLower(base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString(b))
}

func randomNumber() uint64 {
	var b [8]byte
	rand.Read(b[:]) // crypto/rand does not fail
	return binary.LittleEndian.Uint64(b[:])
}
