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

func TestAGapInABlocksSequencesIsFound(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		sequences []uint64
		want      bool
	}{
		"none":                {[]uint64{7, 8, 9}, false},
		"an erased record":    {[]uint64{7, 8 | erasedBit, 9}, false},
		"a tombstone":         {[]uint64{3 | tombstoneBit, 7, 2 | tombstoneBit, 8}, false},
		"the first is raised": {[]uint64{7 | 1<<37, 8, 9}, true},
		"the last is raised":  {[]uint64{7, 8, 11}, true},
		"one is lowered":      {[]uint64{7, 0, 9}, true},
	} {
		var block []byte
		for _, sequence := range c.sequences {
			block = binary.LittleEndian.AppendUint32(block, 30)
			block = binary.LittleEndian.AppendUint64(block, sequence)
			block = append(block, make([]byte, 18)...)
		}
		r := replica{files: fstest.MapFS{"1.blk": {Data: block}}}
		if got := r.hasGap("1.blk"); got != c.want {
			t.Errorf("%s: a gap is found: %v", name, got)
		}
	}
}

func TestASmallGapHidesNoLaterWrite(t *testing.T) {
	t.Parallel()
	o, err := newTrio(t).nodes[0].options().withDefaults()
	must(t, err)
	start := func() (js jetstream.JetStream, stop func()) {
		srv, err := server.NewServer(&server.Options{DontListen: true, NoSigs: true, JetStream: true, StoreDir: OrderDir(o.Dir)})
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
	writeAndRead := func(js jetstream.JetStream) {
		stream, err := js.CreateOrUpdateStream(limited(t), jetstream.StreamConfig{Name: "S"})
		must(t, err)
		for range 10 {
			ack, err := js.Publish(limited(t), "S", []byte("message"))
			must(t, err)
			_, err = stream.GetMsg(limited(t), ack.Sequence)
			must(t, err)
		}
	}
	js, stop := start()
	writeAndRead(js)
	stop()

	name := filepath.Join(OrderDir(o.Dir), "jetstream/$G/streams/S/msgs/1.blk")
	block, err := os.ReadFile(name)
	must(t, err)
	block[len(block)/10*7+5] ^= 0x20 // the eighth sequence grows by 8,192
	must(t, os.WriteFile(name, block, 0o600))
	must(t, dropIndexesOfDamagedStores(&o))

	js, stop = start()
	defer stop()
	writeAndRead(js)
}
