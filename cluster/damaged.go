package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
)

// A server cannot vote safely with damage to the log, the snapshot or the list of peers of a Raft
// group. Such a server is stopped, and the node starts again as a new voter, like one that has lost
// its disk.

// damagedFile in OrderDir tells the next start that the embedded server has reported damage.
const damagedFile = "damaged"

// failDamaged marks the NATS server as failed, and leaves a note for the next start.
func (b *natsServer) failDamaged(dir, line string) {
	// Without the note, the next server reports the damage again.
	os.WriteFile(filepath.Join(OrderDir(dir), damagedFile), []byte(line), 0o600) // see above
	b.fail("a file of its replica is damaged (" + line + ")")
}

// damagedPeerList returns a Raft group's list of peers whose group size cannot be right, or "".
// NATS keeps no checksum of that file. A server that takes 3 for 1 would lead by itself and commit
// alone.
func damagedPeerList(dir string, seeds int) string {
	files := os.DirFS(OrderDir(dir))
	names, _ := fs.Glob(files, natsd.RaftFolders+"/"+natsd.PeerListFile) // the pattern is well formed
	for _, name := range names {
		content, _ := fs.ReadFile(files, name) // NATS reports a file that is short or unreadable
		size, count, ok := natsd.ParsePeerList(content)
		if ok && (size < min(count, 2) || size > 2*max(count, uint64(seeds))) {
			return name
		}
	}
	return ""
}

// checkRaftLogs returns the worst block of all Raft logs. NATS would cut a log at damage, and then
// vote as if it had never acknowledged the rest.
func checkRaftLogs(dir string) (worst string, state natsd.BlockState) {
	r := natsd.Store{Files: os.DirFS(OrderDir(dir))}
	groups, _ := fs.Glob(r.Files, natsd.RaftFolders) // the pattern is well formed
	for _, group := range groups {
		blocks := r.Blocks(group)
		for i, block := range blocks {
			if s := r.CheckRaftBlock(block, i == len(blocks)-1); s > state {
				worst, state = block, s
			}
		}
	}
	return worst, state
}

// tornWarning is for the operator, who alone knows whether the machine has crashed. A disk that
// loses what it has synced leaves the same traces.
func tornWarning(node string) string {
	return fmt.Sprintf("a Raft log of node '%s' ended in a torn write at its start: "+
		"check its disk, unless the machine had crashed or the disk was full", node)
}

// checkStream warns of damage in the stream's store, and removes its index if a sequence is
// damaged. With an index, NATS believes a sequence before its checksum. It marks the whole gap as
// deleted, which hides later writes or exhausts memory. Without one it drops the rest of a damaged
// block, so the index stays after any other damage.
func checkStream(o *Options) error {
	dir := filepath.Join(OrderDir(o.Dir), server.JetStreamStoreDir)
	r := natsd.Store{Files: os.DirFS(dir)}
	for _, block := range r.Blocks(natsd.StreamFolders) {
		hasWrongHash, hasGap := r.CheckStreamBlock(block)
		if hasWrongHash {
			o.log.Warnf("%s has a wrong checksum; check this node's disk, unless its machine has just crashed",
				filepath.Join(dir, block))
		}
		if !hasWrongHash || !hasGap {
			continue
		}
		index := filepath.Join(dir, filepath.Dir(block), natsd.IndexFile)
		if err := os.Remove(index); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// mayDropDamaged removes the note of damage. It reports whether there was one, and the other nodes
// can do without this copy: they are a majority and take writes.
func (p *Peer) mayDropDamaged(others []greeting) bool {
	if err := os.Remove(filepath.Join(OrderDir(p.o.Dir), damagedFile)); errors.Is(err, fs.ErrNotExist) {
		return false
	}
	identity := p.home.Identity
	if identity == "" && len(others) > 0 { // the home file is lost too; Open checks the log's identity
		identity = others[0].Identity
	}
	_, majority := largestLog(others, identity)
	if !majority {
		text := "this node's replica is damaged; it will be replaced once the other nodes form a majority and accept writes"
		if len(others) == 0 || tooFewFollow(others, len(p.o.Seeds)) {
			text += "; if they cannot form a majority, " + recoverAdvice
		}
		p.o.log.Warnf("%s", text)
	}
	return majority
}
