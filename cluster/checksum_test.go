package cluster

import (
	"encoding/binary"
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
		return r.hasWrongHash(loneBlock)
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
	must(t, dropIndexesOfDamagedStores(&o))

	js, stop = startLoneServer(t, o.Dir)
	defer stop()
	writeAndReadTen(t, js)
}
