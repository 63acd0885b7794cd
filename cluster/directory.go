package cluster

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/datadir"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/logstore/vfs/dryfs"
)

// These files are in OrderDir, next to JetStream's data.
const (
	lockFile = "lock"
	nameFile = "name" // holds the embedded server's name
	homeFile = "home" // holds a storedHome as JSON
)

// OrderDir returns the folder of a data directory that belongs to the embedded server.
func OrderDir(dir string) string { return filepath.Join(dir, "order") }

// lockDirectory reserves a data directory for this process, or fails with vfs.ErrLocked. The log's
// own lock is not enough, because the log is closed while the node waits for the others.
func lockDirectory(dir string) (io.Closer, error) {
	if err := os.MkdirAll(OrderDir(dir), 0o750); err != nil {
		return nil, err
	}
	lock, err := vfs.OS.Lock(filepath.Join(OrderDir(dir), lockFile))
	if err != nil {
		return nil, err
	}
	if err := logstore.CheckUnlocked(dir); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return lock, nil
}

// lockOrderDirForReading is like lockDirectory, but requires an existing log and creates no files.
// The caller takes the log's own lock.
func lockOrderDirForReading(dir string) (io.Closer, error) {
	if err := logstore.CheckHoldsLog(dir); err != nil {
		return nil, err
	}
	return dryfs.New().Lock(filepath.Join(OrderDir(dir), lockFile))
}

// LockForReading keeps brokers out of a directory with a log, and writes nothing. The error matches
// vfs.ErrLocked if a broker is using the directory.
func LockForReading(dir string) (io.Closer, error) {
	orderDir, err := lockOrderDirForReading(dir)
	if err != nil {
		return nil, err
	}
	log, err := logstore.Lock(dryfs.New(), dir)
	if err != nil {
		return nil, errors.Join(err, orderDir.Close())
	}
	return locks{orderDir, log}, nil
}

type locks struct{ orderDir, log io.Closer }

func (l locks) Close() error { return errors.Join(l.log.Close(), l.orderDir.Close()) }

// home records which cluster and node a data directory belongs to. It duplicates information in the
// log, because it is needed before the embedded server starts, and also when the log is damaged.
type home struct {
	// Cluster, Node and Identity are set at each join. They are empty before the first join, and in
	// directories written by the first release.
	Cluster  string `json:"cluster,omitempty"`
	Node     string `json:"node,omitempty"`
	Identity string `json:"identity,omitempty"`
	// Replaces is the identity of the replicated log that Recover has ended.
	Replaces string `json:"replaces,omitempty"`
	// Replaced means that another data directory has taken over this node's name. Epoch is the
	// epoch of the last join, or 0 if an older release wrote the file. The checksum omits both
	// fields, so that older releases can still verify it.
	Replaced bool   `json:"replaced,omitempty"`
	Epoch    uint64 `json:"epoch,omitempty"`

	server string // nameFile's content at startup; "" if no server has run here
}

func readHome(dir string) (h home, err error) {
	name, err := os.ReadFile(filepath.Join(OrderDir(dir), nameFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return h, err
	}
	h.server = string(name)
	text, err := os.ReadFile(filepath.Join(OrderDir(dir), homeFile))
	if errors.Is(err, fs.ErrNotExist) {
		return h, nil
	}
	if err != nil {
		return h, err
	}
	stored := storedHome{home: h}
	if json.Unmarshal(text, &stored) != nil || stored.Sum != "" && stored.Sum != stored.sum() {
		return h, nil // the log has the same data, and the next join rewrites the file
	}
	return stored.home, nil
}

// storedHome is the content of homeFile. Older releases write no Sum.
type storedHome struct {
	home
	Sum string `json:"sum"`
}

func (h home) sum() string {
	text := strings.Join([]string{h.Cluster, h.Node, h.Identity, h.Replaces}, " ")
	return fmt.Sprintf("%08x", crc32.Checksum([]byte(text), roster.CRCTable))
}

func (h home) write(dir string) error {
	text, err := json.Marshal(storedHome{h, h.sum()})
	if err != nil {
		return err
	}
	return writeFile(filepath.Join(OrderDir(dir), homeFile), text)
}

// check returns an error if the data directory belongs to another cluster or node. A server started
// under the wrong node name would be mistaken for that node's replacement.
func (h home) check(o *Options) error {
	if h.Cluster != "" && h.Cluster != o.Name {
		return fmt.Errorf("the data directory %s belongs to the cluster '%s', but cluster.name is '%s': "+
			"set cluster.name=%[2]s, or give the node an empty directory. Keep the old "+
			"directory, because cluster '%[3]s' does not have its messages",
			o.Dir, h.Cluster, o.Name)
	}
	if h.Replaced {
		return &dismissedError{h.Node, h.Cluster, true}
	}
	owner, err := h.owner(o)
	if err != nil || owner == o.Node {
		return err
	}
	return fmt.Errorf("the data directory %s belongs to node '%s', but this node is called '%s': start it "+
		"with --node %[2]s, or give '%[3]s' its own directory or an empty one", o.Dir, owner, o.Node)
}

// owner returns the node that has joined with this directory, or o.Node if none has.
func (h home) owner(o *Options) (string, error) {
	if h.Node != "" {
		return h.Node, nil
	}
	if h.server == "" || nodeInServerName(h.server) == o.Node {
		return o.Node, nil
	}
	at, err := readPosition(logstore.Options{Dir: o.Dir, Offline: true})
	if err != nil || at.roster.Members[o.Node].Server == h.server {
		return o.Node, err
	}
	return cmp.Or(at.roster.NodeOf(h.server), o.Node), nil
}

// These are the name prefixes of the folders that keep a replaced log or replica.
const (
	asideLog     = datadir.AsidePrefix + "log-"
	asideReplica = datadir.AsidePrefix + "order-"
)

func asideName(prefix string) string { return prefix + time.Now().UTC().Format("20060102T150405.000Z") }

// setReplicaAside moves the embedded server's name file, store and damage marker, plus any further
// entries of OrderDir, to a new folder. The server then starts as a new voter. It returns the
// folder, or "" if there was nothing to move. The name is moved first, because a server with its
// old name but no store could vote twice.
func setReplicaAside(dir string, further ...string) (to string, err error) {
	folder := filepath.Join(dir, asideName(asideReplica))
	for _, name := range append([]string{nameFile, server.JetStreamStoreDir, damagedFile}, further...) {
		from := filepath.Join(OrderDir(dir), name)
		if _, err := os.Stat(from); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := vfs.OS.MkdirAll(folder); err != nil {
			return "", err
		}
		err := os.Rename(from, filepath.Join(folder, name))
		if err = errors.Join(err, vfs.OS.SyncDir(folder), vfs.OS.SyncDir(OrderDir(dir))); err != nil {
			return "", err
		}
		to = folder
	}
	return to, nil
}
