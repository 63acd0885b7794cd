package logstore

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"testing"

	"github.com/klauspost/compress/gzip"

	"github.com/polylog-broker/polylog/logstore/record"
)

// Records that came with gzip are kept uncompressed, and then need not fit into a batch.
func TestABatchThatFitsOnlyCompressedIsKeptWhole(t *testing.T) {
	t.Parallel()
	const count, posLength, posCRC, posAttributes = 4, 8, 17, 21 // as in docs/design/log-format.md
	raw := bytes.NewBuffer(bytes.Clone(batchOf(1, make([]string, count)...).Bytes()[:record.HeaderSize]))
	z, _ := gzip.NewWriterLevel(raw, gzip.BestSpeed) // the level is valid
	large := make([]byte, record.MaxBatchSize/2+1)
	for delta, value := range [count][]byte{nil, nil, large, large} {
		b := record.NewBuilder()
		b.AppendAt(int32(delta), 1, nil, value, nil)
		one, err := b.Build()
		if err == nil {
			_, err = z.Write(one.Payload())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	p := raw.Bytes()
	binary.BigEndian.PutUint32(p[posLength:], uint32(len(p)-posLength-4))
	binary.BigEndian.PutUint16(p[posAttributes:], uint16(record.Gzip))
	binary.BigEndian.PutUint32(p[posCRC:], crc32.Checksum(p[posAttributes:], crc32.MakeTable(crc32.Castagnoli)))
	batch, _, err := record.Parse(p)
	if err != nil {
		t.Fatal(err)
	}
	if out, err := new(thinner).thin(batch, []Range{{2, 4}}, 2); err != nil || !bytes.Equal(out.Bytes(), p) {
		t.Errorf("%d of %d bytes are kept (%v)", out.Len(), len(p), err)
	}
}
