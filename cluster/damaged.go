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

// failDamaged marks the NATS server as failed, and leaves a marker file for the next start.
func (b *natsServer) failDamaged(dir, line string) {
	// If this write fails, the next server reports the damage again.
	os.WriteFile(filepath.Join(OrderDir(dir), damagedFile), []byte(line), 0o600)
	b.fail("a file of its replica is damaged (" + line + ")")
}

// damagedPeerList returns the name of a Raft peer list with an implausible group size, or "". NATS
// does not checksum these files. A server that read size 1 instead of 3 would elect itself and
// commit alone.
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

// checkRaftLogs returns the most severely damaged block in any Raft log, and its state. NATS would
// truncate the log at the damage, and then vote as if it had never acknowledged the later entries.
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

// tornWarning returns the warning for a torn Raft log. A crash and a disk that loses synced writes
// look the same, so only the operator can tell them apart.
func tornWarning(node string) string {
	return fmt.Sprintf("a Raft log of node '%s' ended in a torn write at its start: "+
		"check its disk, unless the machine had crashed or the disk was full", node)
}

// checkStream warns about corruption in the stream's files, and removes the index if a sequence
// number is corrupt. With an index, NATS trusts sequence numbers without verifying checksums. It
// marks the apparent gap as deleted, which hides later writes or exhausts memory. For other
// corruption the index is kept, because NATS would otherwise drop the rest of the block.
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

// mayDropDamaged removes the damage marker file. It reports whether the marker existed and this
// replica can be discarded, which requires the other nodes to have quorum and accept writes.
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
		if len(others) == 0 || seemsWithoutQuorum(others, len(p.o.Seeds)) {
			text += "; if they cannot form a majority, " + recoverAdvice
		}
		p.o.log.Warnf("%s", text)
	}
	return majority
}
