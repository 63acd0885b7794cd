package rabbitmq

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/record"
)

const imports = "POST polylog/imports/%2F/"

// pieceOf returns a body for the route records, with a batch of a transaction for each list of
// offsets.
func pieceOf(t *testing.T, from, to int64, batches ...[]int64) string {
	var raw []byte
	for _, offsets := range batches {
		b := record.NewBuilder()
		b.SetBaseOffset(offsets[0])
		b.SetProducer(7, 0, 0)
		b.SetTransactional(true)
		for _, o := range offsets {
			b.AppendAt(int32(o-offsets[0]), 1, nil, []byte("v"), nil)
		}
		var err error
		if raw, err = b.AppendTo(raw); err != nil {
			t.Fatal(err)
		}
	}
	line, _ := json.Marshal([]importapi.Piece{{Topic: "t", From: from, To: to, Bytes: len(raw)}})
	return string(line) + "\n" + string(raw)
}

func (f fixture) importedShard() logstore.Shard {
	t, err := f.Topics.Find("/", "t")
	if err != nil {
		f.t.Fatal(err)
	}
	return t.Shards[0]
}

func TestImportedRecordsKeepTheirOffsets(t *testing.T) {
	t.Parallel()
	const start, far = 5_000_000_000, 8_000_000_000
	f := newFixture(t)
	f.want(200, imports+"topic", `{"name":"t","source":"a","partitions":1,"settings":{"colour":"red"}}`, `"ends":[0]`, "colour")
	first := pieceOf(t, 0, start+20, []int64{start, start + 1, start + 5}, []int64{start + 9})
	f.want(204, imports+"records", first)
	f.want(412, imports+"records", first, "imported up to offset 5000000020")
	f.want(400, imports+"records", pieceOf(t, start+20, far, []int64{start + 19}), "overlaps")
	f.want(400, imports+"records", pieceOf(t, start+20, 1<<40), "cannot skip")
	f.want(400, imports+"records", first[:len(first)-1], "ends within")
	f.want(204, imports+"records", pieceOf(t, start+20, far+1, []int64{far}))

	var got []int64
	for at := int64(start); at <= far; {
		chunk, err := f.Store.Read(f.importedShard(), at, 1<<20, nil)
		if at = chunk.Next; err != nil {
			t.Fatal(err)
		}
		for _, b := range chunk.Batches {
			if b.Count() == 0 || b.Transactional() || b.ProducerID() != -1 {
				t.Errorf("the batch at %d is empty or has kept its producer", b.BaseOffset())
			}
			for it := b.Iter(nil); it.Next(); {
				got = append(got, it.Offset())
			}
		}
	}
	if want := []int64{start, start + 1, start + 5, start + 9, far}; !slices.Equal(got, want) {
		t.Errorf("the records are at %v, want %v", got, want)
	}
	f.want(400, imports+"offsets", `[{"group":"g","topic":"t","offsets":[{"offset":8000000002}]}]`, "is not imported")
	f.want(400, imports+"topic", `{"name":"t","source":"b","partitions":1}`, "another source")
	f.want(412, imports+"finish", `{"name":"t","ends":[1]}`)
	f.want(200, imports+"finish", `{"name":"t","ends":[8000000001]}`, `"records":5`, `"finished":true`)
	f.want(400, imports+"records", pieceOf(t, far+1, far+2), "no partition 0 that is being imported")
	f.want(200, "DELETE polylog/topics/%2F/t", ``)
	if n := f.Store.Count("import/"); n != 0 {
		t.Errorf("%d keys of the import outlive their topic", n)
	}
}

// Older nodes read only the source's and the partitions' keys, and delete all keys by that prefix.
func TestATopicsImportTokenIsInvisibleToOlderNodes(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(201, "PUT queues/%2F/t", `{"durable":true,"arguments":{"x-queue-type":"stream"}}`)
	in := importapi.Messages{Queue: "t", Token: make([]byte, 16), ForTopic: true, Messages: []importapi.Message{{Properties: []byte{0, 0}}}}
	for range 2 {
		f.want(200, imports+"messages", string(in.Encode()), `"messages":1`)
	}
	topic, err := f.Topics.Find("/", "t")
	if err != nil {
		t.Fatal(err)
	}
	_, hasOffset := f.Store.Get(topic.ImportKey(0))
	next, _ := f.Store.Next(topic.Shards[0])
	if n := f.Store.Count("import/" + string(topic.ID[:])); n != 1 || next != 1 || hasOffset || f.Topics.ImportSource(topic) != "" {
		t.Errorf("the topic has %d import keys and %d records, or looks as if it were imported from Kafka", n, next)
	}
}

// The transactions are what a crash between an import's two steps leaves, and what a stranger
// writes.
func TestImportRecoversHolesAndNoticesOtherWriters(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(200, imports+"topic", `{"name":"t","source":"a","partitions":1}`)
	topic, _ := f.Topics.Find("/", "t")
	commit := func(ops ...logstore.Op) {
		if _, err := f.Store.Commit(t.Context(), logstore.Txn{Do: ops}); err != nil {
			t.Fatal(err)
		}
	}
	tenOffsets := logstore.AppendBatch(f.importedShard(), record.Empty(0, 9, -1, nil))
	commit(tenOffsets, logstore.Put(topic.ImportKey(0), []byte{10, 0, 10}))
	f.want(204, imports+"records", pieceOf(t, 10, 11, []int64{10}))
	f.want(200, "GET polylog/imports/%2F", ``, `"ends":[11],"records":1`)
	commit(tenOffsets)
	f.want(400, imports+"records", pieceOf(t, 11, 12, []int64{11}), "another writer")
	f.want(400, imports+"finish", `{"name":"t","ends":[11]}`, "another writer")
	f.want(200, imports+"finish", `{"name":"t"}`, `"finished":true`)
}

func TestImportNeedsTheRightsOnWhatItChanges(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(201, "PUT vhosts/v", ``)
	f.addUser("narrow", "administrator", "^mine$")
	f.addUser("outside", "administrator", "-")
	const in = "POST polylog/imports/v/"
	f.want(200, in+"topic", `{"name":"t","source":"a","partitions":1}`)
	f.as("narrow").want(200, in+"topic", `{"name":"mine","source":"a","partitions":1}`)
	for _, user := range []string{"narrow", "outside"} {
		for route, body := range map[string]string{
			"topic": `{"name":"new","source":"a","partitions":1}`, "records": pieceOf(t, 0, 1), "finish": `{"name":"t"}`,
		} {
			f.as(user).want(401, in+route, body)
		}
	}
	// A refused group is named in the answer, so that the other groups of the request go on.
	const offsets = `[{"group":"g","topic":"mine"}]`
	f.as("narrow").want(200, in+"offsets", offsets, `"g":"read access to group 'g' in vhost 'v' refused`)
	f.as("outside").want(401, in+"offsets", offsets)
}

func TestImportsWaitForMemoryAndAreEvictedWhenTheyStall(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	memory := f.Store.Memory()
	until := func(what string, holds func(budget.Stats) bool) {
		for late := time.Now().Add(time.Minute); !holds(memory.Stats()); time.Sleep(time.Millisecond) {
			if time.Now().After(late) {
				t.Fatalf("no %s: %+v", what, memory.Stats())
			}
		}
	}
	f.want(200, imports+"topic", `{"name":"t","source":"a","partitions":1}`)
	stalled, err := net.Dial("tcp", strings.TrimPrefix(f.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer stalled.Close()
	fmt.Fprintf(stalled, "POST /api/polylog/imports/%%2F/records HTTP/1.1\r\nHost: h\r\nAuthorization: Basic %s\r\nContent-Length: %d\r\n\r\n[",
		base64.StdEncoding.EncodeToString([]byte("guest:guest")), 20<<20)
	until("reservation", func(m budget.Stats) bool { return m.Used[budget.Incoming] == 60<<20 })

	var waiting sync.WaitGroup
	defer waiting.Wait()
	waiting.Go(func() { f.want(200, imports+"offsets", "["+strings.Repeat(" ", 2*budget.Small)+"]") })
	until("wait", func(m budget.Stats) bool { return m.Waiting == 1 })
	until("eviction", func(m budget.Stats) bool {
		memory.Sweep(time.Second, time.Second)
		return m.Evictions > 0
	})
	waiting.Wait()
	until("release", func(m budget.Stats) bool { return m.Used[budget.Incoming] == 0 })

	// A small request can decompress to much.
	b := record.NewBuilder()
	b.SetCodec(record.Zstd)
	b.Append(1, nil, make([]byte, 1<<20), nil)
	raw, _ := b.AppendTo(nil)
	other := memory.Account(budget.Scratch, nil)
	other.Set(64 << 20)
	waiting.Go(func() {
		f.want(204, imports+"records", fmt.Sprintf(`[{"topic":"t","to":1,"bytes":%d}]`+"\n%s", len(raw), raw))
	})
	until("wait for decompression", func(m budget.Stats) bool { return m.Waiting == 1 })
	other.Set(0)
	waiting.Wait()
	f.want(200, "GET polylog/imports/%2F", ``, `"ends":[1],"records":1`)
}
