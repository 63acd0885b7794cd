package cluster

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/fstest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// startLoneServer starts a NATS server without a cluster in a node's data directory.
func startLoneServer(t *testing.T, dir string) (js jetstream.JetStream, stop func()) {
	t.Helper()
	srv, err := server.NewServer(&server.Options{DontListen: true, NoSigs: true, JetStream: true, StoreDir: OrderDir(dir)})
	must(t, err)
	srv.Start()
	if !srv.ReadyForConnections(time.Minute) {
		t.Fatal("the server has not started")
	}
	nc, err := nats.Connect("", nats.InProcessServer(srv))
	must(t, err)
	js, err = jetstream.New(nc)
	must(t, err)
	return js, func() { nc.Close(); srv.Shutdown(); srv.WaitForShutdown() }
}

const loneBlock = "jetstream/$G/streams/S/msgs/1.blk"

// writeAndReadTen appends ten records of equal size to loneBlock.
func writeAndReadTen(t *testing.T, js jetstream.JetStream) jetstream.Stream {
	t.Helper()
	stream, err := js.CreateOrUpdateStream(limited(t), jetstream.StreamConfig{Name: "S"})
	must(t, err)
	for range 10 {
		ack, err := js.Publish(limited(t), "S", []byte("message"))
		must(t, err)
		_, err = stream.GetMsg(limited(t), ack.Sequence)
		must(t, err)
	}
	return stream
}

func TestEachFlippedBitUnderARecordsHashIsFound(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	js, stop := startLoneServer(t, dir)
	stream := writeAndReadTen(t, js)
	must(t, stream.DeleteMsg(limited(t), 3))
	must(t, stream.SecureDeleteMsg(limited(t), 5))
	stop()

	block, err := os.ReadFile(filepath.Join(OrderDir(dir), loneBlock))
	must(t, err)
	isDamaged := func(content []byte) bool {
		r := natsd.Store{Files: fstest.MapFS{loneBlock: {Data: content}}}
		hasWrongHash, _ := r.CheckStreamBlock(loneBlock)
		return hasWrongHash
	}
	if isDamaged(block) || isDamaged(block[:len(block)-1]) {
		t.Fatal("a tombstone, an erased record or a torn one is taken for damage")
	}
	for bit := range 8 * int(binary.LittleEndian.Uint32(block)) {
		at := bit / 8
		if isLength := at < 4 || at == 20 || at == 21; isLength {
			continue
		}
		block[at] ^= 1 << (bit % 8)
		if !isDamaged(block) {
			t.Errorf("bit %d of the first record may flip unnoticed", bit)
		}
		block[at] ^= 1 << (bit % 8)
	}
}

func TestASmallGapHidesNoLaterWrite(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	o, err := newTrio(t).nodes[0].options().withDefaults()
	must(t, err)
	js, stop := startLoneServer(t, o.Dir)
	writeAndReadTen(t, js)
	stop()

	name := filepath.Join(OrderDir(o.Dir), loneBlock)
	block, err := os.ReadFile(name)
	must(t, err)
	block[len(block)/10*7+5] ^= 0x20 // the eighth sequence grows by 8,192
	must(t, os.WriteFile(name, block, 0o600))
	must(t, checkStream(&o))

	js, stop = startLoneServer(t, o.Dir)
	defer stop()
	writeAndReadTen(t, js)
}

func TestADamagedMessageCostsNoOtherOne(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	o, err := newTrio(t).nodes[0].options().withDefaults()
	must(t, err)
	js, stop := startLoneServer(t, o.Dir)
	writeAndReadTen(t, js)
	stop()
	flipHash(t, filepath.Join(OrderDir(o.Dir), loneBlock), 2)
	must(t, checkStream(&o))

	js, stop = startLoneServer(t, o.Dir)
	defer stop()
	stream, err := js.Stream(limited(t), "S")
	must(t, err)
	_, err = stream.GetMsg(limited(t), 10)
	must(t, err)
}

// flipHash flips a bit in the hash of a block's nth record, counted from 0.
func flipHash(t *testing.T, block string, n int) {
	t.Helper()
	content, err := os.ReadFile(block)
	must(t, err)
	end := 0
	for range n + 1 {
		end += int(binary.LittleEndian.Uint32(content[end:]))
	}
	content[end-1] ^= 1
	must(t, os.WriteFile(block, content, 0o600))
}

// soundRaftBlock returns a block of a running node's Raft log, and where its last record begins.
func soundRaftBlock(t *testing.T) (name string, content []byte, last int) {
	t.Helper()
	c := newTrio(t)
	c.start()
	m := c.nodes[0]
	c.await("a block with several records", func() bool {
		m.put("key", nil)
		r := natsd.Store{Files: os.DirFS(OrderDir(m.dir))}
		blocks := r.Blocks("*/*/_js_/S-*")
		if len(blocks) == 0 {
			return false
		}
		name = blocks[len(blocks)-1]
		content, _ = fs.ReadFile(r.Files, name) // the server may have removed it
		h, end, count := natsd.NewRecordHash(name), 0, 0
		for ; count < 5 && h.RaftRecord(content[end:]) > 0; count++ {
			last, end = end, end+h.RaftRecord(content[end:])
		}
		content = content[:end]
		return count == 5 && natsd.SequenceOf(content[last:]) > 0
	})
	return name, content, last
}

func TestOnlyTheLastRecordOfARaftLogMayBeTorn(t *testing.T) {
	t.Parallel()
	name, sound, last := soundRaftBlock(t)
	check := func(content []byte, isLast bool) natsd.BlockState {
		r := natsd.Store{Files: fstest.MapFS{name: {Data: content}}}
		return r.CheckRaftBlock(name, isLast)
	}
	isDamaged := func(content []byte, isLast bool) bool { return check(content, isLast) == natsd.BlockDamaged }
	flipped := func(bit int) []byte {
		content := bytes.Clone(sound)
		content[bit/8] ^= 1 << (bit % 8)
		return content
	}
	for bit := range 8 * len(sound) {
		if !isDamaged(flipped(bit), bit/8 < last) {
			t.Fatalf("bit %d may flip unnoticed; the last record is at byte %d", bit, last)
		}
	}
	for bit := 8 * last; bit < 8*len(sound); bit++ {
		// A zero at either end of the record is what a tear can leave too.
		content := flipped(bit)
		if got := check(content, true); got == natsd.BlockSound || got == natsd.BlockTorn && content[last] != 0 && content[len(content)-1] != 0 {
			t.Fatalf("with bit %d of the last record flipped, the block is in state %d", bit-8*last, got)
		}
	}
	if !isDamaged(flipped(8*(last+4)+37), true) {
		t.Error("a raised sequence in the last record counts as torn")
	}
	for end := last; end <= len(sound); end++ {
		zeroed := append(bytes.Clone(sound[:end]), make([]byte, len(sound)-end)...)
		if isDamaged(sound[:end], true) || isDamaged(zeroed, true) {
			t.Fatalf("a write that is torn at byte %d counts as damage", end)
		}
	}
}

func TestANodeWarnsOfATornRaftLog(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	m := c.nodes[2]
	m.put("before", nil)
	was := m.p.b.name
	m.stop()
	blocks, _ := filepath.Glob(filepath.Join(OrderDir(m.dir), "*/*/_js_/S-*/msgs/*.blk"))
	if len(blocks) != 1 {
		t.Fatalf("the blocks are %q", blocks)
	}
	content, err := os.ReadFile(blocks[0])
	must(t, err)
	must(t, os.WriteFile(blocks[0], append(content, 200, 0, 0, 0, 0), 0o600))
	must(t, m.start(limited(t)))
	if warnings := m.n.SetupWarnings(); !slices.Contains(warnings, tornWarning(m.name)) || m.p.b.name != was {
		t.Errorf("the server %s has become %s, and warns %q", was, m.p.b.name, warnings)
	}
	m.put("after", nil)
	c.equal()
}

func TestANodeWithADamagedRaftLogVotesOnlyAsANewVoter(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	m := c.nodes[2]
	m.put("before", nil)
	was := m.p.b.name
	m.stop()
	if block, state := checkRaftLogs(m.dir); state != natsd.BlockSound {
		t.Fatalf("%s is taken for damaged", block)
	}
	blocks, _ := filepath.Glob(filepath.Join(OrderDir(m.dir), "*/*/_js_/S-*/msgs/*.blk"))
	if len(blocks) != 1 {
		t.Fatalf("the blocks are %q", blocks)
	}
	// A clean stop may leave only one record, which could count as torn.
	content, err := os.ReadFile(blocks[0])
	must(t, err)
	must(t, os.WriteFile(blocks[0], bytes.Repeat(content, 2), 0o600))
	flipHash(t, blocks[0], 0)
	c.await("the node starts", func() bool {
		m.stop()
		err := m.start(limited(t))
		if err != nil && !errors.As(err, new(*FaultError)) {
			t.Fatal(err)
		}
		return err == nil
	})
	if m.p.b.name == was {
		t.Error("the server has kept its vote")
	}
	m.put("after", nil)
	c.equal()
}
