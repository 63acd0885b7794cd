package cluster

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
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
		r := replica{files: fstest.MapFS{loneBlock: {Data: content}}}
		return r.verify(loneBlock).wrongHash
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

func TestOnlyTheLastRecordOfARaftLogMayBeTorn(t *testing.T) {
	t.Parallel()
	source := t.TempDir()
	js, stop := startLoneServer(t, source)
	writeAndReadTen(t, js)
	stop()
	sound, err := os.ReadFile(filepath.Join(OrderDir(source), loneBlock))
	must(t, err)
	for _, c := range []struct {
		name         string
		record       int
		blockFollows bool
		raised, want bool
	}{
		{name: "the last record", record: 9},
		{name: "an earlier record", record: 8, want: true},
		{name: "the end of an earlier block", record: 9, blockFollows: true, want: true},
		{name: "the last sequence", record: 9, raised: true, want: true},
	} {
		dir, content := t.TempDir(), bytes.Clone(sound)
		block := func(n int) string {
			return filepath.Join(OrderDir(dir), fmt.Sprintf("jetstream/SYS/_js_/S/msgs/%d.blk", n))
		}
		if c.raised {
			content[len(content)/10*9+8] ^= 0x20
		}
		must(t, os.MkdirAll(filepath.Dir(block(1)), 0o700))
		must(t, os.WriteFile(block(1), content, 0o600))
		if c.blockFollows {
			must(t, os.WriteFile(block(2), nil, 0o600))
		}
		flipHash(t, block(1), c.record)
		if got := damagedRaftLog(dir); (got != "") != c.want {
			t.Errorf("with a wrong hash in %s, the damaged block is %q", c.name, got)
		}
	}
}

func TestANodeWithADamagedRaftLogVotesOnlyAsANewVoter(t *testing.T) {
	t.Parallel()
	c := newTrio(t)
	c.start()
	m := c.nodes[2]
	m.put("before", nil)
	was := m.p.b.name
	m.stop()
	if block := damagedRaftLog(m.dir); block != "" {
		t.Fatalf("%s is taken for damaged", block)
	}
	blocks, _ := filepath.Glob(filepath.Join(OrderDir(m.dir), "*/*/_js_/S-*/msgs/*.blk"))
	if len(blocks) != 1 {
		t.Fatalf("the blocks are %q", blocks)
	}
	// A clean stop leaves as little as one record, which would count as torn.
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
