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

// Options configures a cluster node. Name, Node, Dir and either Listen or External are required. In
// other fields, the zero value selects the default.
type Options struct {
	Name string // cluster name, the same on all nodes; letters, digits, - and _
	Node string // this node's name; letters, digits, - and _
	Dir  string // data directory; the embedded server uses its subfolder "order"

	Listen    string      // HOST:PORT where the other nodes' servers connect to this one's
	Advertise string      // address announced to other nodes; default: Listen
	Seeds     []string    // HOST:PORT of each node, optionally including this one
	Secret    string      // password shared by all nodes
	External  []string    // URLs of an external NATS cluster to use instead of the embedded one
	TLS       Credentials // nil: nothing is encrypted

	Replicas     int           // copies of the replicated log; default 3
	StreamBytes  int64         // how large the replicated log may grow; default 8 GiB
	BacklogBytes int64         // size retained for offline nodes; default StreamBytes/8
	GoneAfter    time.Duration // silence after which a member expires; default 10 s
	// DiskTimeout is how long the disk may hang before the node leaves. The default is 8 s, and a
	// negative value disables the timeout.
	DiskTimeout time.Duration
	// Bodies makes the node send large chunks directly to its peers instead of through the
	// replicated log, once all members support that. A node with an embedded server always accepts
	// other nodes' bodies.
	Bodies bool
	// Settings should be the same on all nodes. Nodes warn when they differ.
	Settings map[string]string
	// Logger receives the log lines. It may be nil.
	Logger *slog.Logger
	log    logging.Printer // writes to Logger
	// Errorf, if set, receives error-level lines instead of Logger.
	Errorf func(format string, args ...any)

	scoutLimit time.Duration // overrides the constant scoutLimit in tests
	waiting    *atomic.Value // the text that Peer.Waiting returns
	watched    vfs.FS        // the file system that the watchdog probes; replaced in tests

	disks      *slowDisks
	mismatches *mismatches
	// The Peer sets these callbacks once its server is running.
	lacksMajority, hasWritablePeer func(context.Context) bool
	isTied, isDeadlocked           func() bool
}

var namePattern = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)

// CheckName returns an error if name is not a valid cluster or node name.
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
	o.log = logging.To(o.Logger)
	if o.Errorf == nil {
		o.Errorf = o.log.Errorf
	}
	o.waiting, o.disks = new(atomic.Value), &slowDisks{hangsAfter: o.DiskTimeout}
	o.mismatches = newMismatches()
	return o, nil
}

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
