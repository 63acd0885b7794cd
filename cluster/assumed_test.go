package cluster

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestNATSStillHasItsFieldsAndFormats(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	m := c.nodes[0]
	meta := m.p.b.metaNode()
	if missing := natsd.MissingFields(m.p.b.srv, meta); len(missing) > 0 || meta == nil {
		t.Fatalf("NATS lacks the fields %q, or the group %s", missing, natsd.MetaGroup)
	}
	if natsd.VoterID(meta.ID()) != natsd.VoterOf(m.p.b.name) {
		t.Error("NATS derives a voter's id in another way than voterOf")
	}
	m.put("key", nil)
	var r *replica
	c.await("findReplica finds the stream's metadata", func() bool {
		r = findReplica(m.dir, m.n.s.identity)
		return r != nil
	})
	last := m.n.replicated.last.Load()
	for format, read := range map[string]func(natsd.Visitor) error{"stream's store": r.EachStored, "Raft log": r.EachLogged} {
		c.await("a chunk is read from the "+format, func() (found bool) {
			return read(func(sequence uint64, message []byte) error {
				_, err := roster.ParseChunk(message)
				found = found || sequence == last && err == nil
				return nil
			}) == nil && found
		})
	}
	c.await("lastTerm reads the term of the Raft log", func() bool { return r.LastTerm() == m.p.b.streamNode().Term() })
	c.await("the checksums of the Raft logs match", func() bool {
		_, state := checkRaftLogs(m.dir)
		return state == natsd.BlockSound
	})
	m.stop()
	block := r.Blocks(r.Stream)[0]
	if hasWrongHash, hasGap := r.CheckStreamBlock(block); hasWrongHash || hasGap {
		t.Error("NATS hashes or numbers the stream's records in another way")
	}
	if _, err := fs.Stat(r.Files, filepath.Join(filepath.Dir(block), natsd.IndexFile)); err != nil {
		t.Errorf("NATS keeps a store's index elsewhere: %v", err)
	}
	lists, _ := filepath.Glob(filepath.Join(OrderDir(m.dir), natsd.RaftFolders, natsd.PeerListFile))
	if len(lists) != 2 {
		t.Errorf("NATS keeps its lists of peers elsewhere: found %q", lists)
	}
	for _, name := range lists {
		content, err := os.ReadFile(name)
		if size, count, ok := natsd.ParsePeerList(content); !ok || size != 3 || count == 0 || count > 3 {
			t.Errorf("%s has another format: size %d, count %d, %v", name, size, count, err)
		}
	}
}

func TestANodeReportsAMissingFieldOfNATS(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	n, _ := mustJoin(t, outsideServer(t), "n1", t.TempDir())
	n.p.b.fieldWarnings = natsd.FieldWarnings(natsd.MissingFields(&struct{}{}, &stuckGroup{}))
	if got := fmt.Sprint(n.SetupWarnings()); !strings.Contains(got, "(rnMu, raftNodes, paused, elect, managed, pleader)") {
		t.Errorf("the warnings are %s", got)
	}
}

// natsSource returns the code of the server in go.mod.
func natsSource(t *testing.T) (source []byte) {
	dir, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/nats-io/nats-server/v2").Output()
	must(t, err)
	names, _ := filepath.Glob(filepath.Join(string(bytes.TrimSpace(dir)), "server", "*.go"))
	for _, name := range names {
		if !strings.HasSuffix(name, "_test.go") {
			content, err := os.ReadFile(name)
			must(t, err)
			source = append(source, content...)
		}
	}
	return source
}

// criticalTexts are parts of the lines after which NATS stores nothing more.
var criticalTexts = []string{
	"Critical write error: ", "meta group critical write error: ", "stream '%s > %s' critical write error: ",
	"resources, will be DISABLED", "out of space, will be DISABLED", "denied while writing, disabling JetStream",
	"denied when flushing stream state, disabling JetStream", "denied while writing msg, disabling JetStream",
}

// Most of these lines need a failing disk, so the test reads the code that prints them.
func TestNATSStillHasItsTexts(t *testing.T) {
	t.Parallel()
	source := natsSource(t)
	for reader, texts := range map[string][]string{
		"critical":         criticalTexts,
		"routine":          natsd.Routine,
		"beyondRepair":     {`warn("Snapshot corrupt`, "raft: snapshot corrupt", "raft: corrupt peer state"},
		"abortedHandshake": {`"TLS %s handshake error: %v`},
		"firstRefusal":     {`"Error trying to connect to route (attempt %v): %v"`},
		"isServer":         {"Server name unknown at this time (peerID: %s)"},
		"hangUpNotice": {
			`Noticef("%s connection closed: %s - %s"`, `"Router"`, `"Remote: %s"`, `"Host: %s"`,
			`"Client Closed"`, `"Read Error"`, `"Write Error"`,
		},
	} {
		for _, text := range texts {
			if !bytes.Contains(source, []byte(strings.TrimSuffix(text, "0."))) { // NATS fills in the number
				t.Errorf("%s relies on the text %q, which NATS no longer has", reader, text)
			}
		}
	}
}

func TestACriticalLineIsAFaultAtEachLevel(t *testing.T) {
	t.Parallel()
	for _, text := range criticalTexts {
		var reasons []string
		l := &natsLog{warnf: t.Logf, errorf: t.Logf, fail: func(reason string) { reasons = append(reasons, reason) }}
		l.Warnf("%s", text)
		l.Errorf("%s", text)
		if !slices.Equal(reasons, []string{text, text}) {
			t.Errorf("%q gives the faults %q", text, reasons)
		}
	}
}
