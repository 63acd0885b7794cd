package logstore

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/polylog-broker/polylog/logstore/record"
)

// producedBatch returns a batch of the values as a producer compresses it, with its own encoder.
func producedBatch(t *testing.T, codec record.Codec, encoder func(io.Writer) io.WriteCloser, values ...[]byte) record.Batch {
	t.Helper()
	const posLength, posCRC, posAttributes = 8, 17, 21 // as in docs/internals/log-format.md
	raw := bytes.NewBuffer(bytes.Clone(batchOf(1, make([]string, len(values))...).Bytes()[:record.HeaderSize]))
	z := encoder(raw)
	for delta, value := range values {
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
	binary.BigEndian.PutUint16(p[posAttributes:], uint16(codec))
	binary.BigEndian.PutUint32(p[posCRC:], crc32.Checksum(p[posAttributes:], crc32.MakeTable(crc32.Castagnoli)))
	batch, _, err := record.Parse(p)
	if err != nil {
		t.Fatal(err)
	}
	return batch
}

// gzipBatch returns a batch of so many records that compress well.
func gzipBatch(t *testing.T, records int) record.Batch {
	t.Helper()
	var values [][]byte
	for i := range records {
		values = append(values, fmt.Appendf(nil, `{"order": %d, "state": "paid", "currency": "EUR"}`, i*7919))
	}
	return producedBatch(t, record.Gzip, func(w io.Writer) io.WriteCloser { return gzip.NewWriter(w) }, values...)
}

func TestARewriteKeepsABatchCompressed(t *testing.T) {
	t.Parallel()
	batch := gzipBatch(t, 1000)
	for _, live := range []int64{500, 900} { // after a small loss too, so that no fetch compresses
		out, err := new(thinner).thin(batch, []Range{{From: 0, To: live}}, live)
		if err != nil || out.Codec() != record.Gzip || int64(out.Count()) != live || out.Len() >= batch.Len() {
			t.Errorf("%d live records: %d are kept in %d bytes of %v, from %d (%v)", live, out.Count(), out.Len(), out.Codec(), batch.Len(), err)
		}
	}
}

// The values repeat at a distance that only the producer's larger window spans.
func TestABatchThatFitsOnlyInItsProducersCompressionIsKeptWhole(t *testing.T) {
	t.Parallel()
	period := make([]byte, 5<<18)
	rand.NewChaCha8([32]byte{}).Read(period)
	large := bytes.Repeat(period, record.MaxBatchSize/2/len(period)+1)
	batch := producedBatch(t, record.Zstd, func(w io.Writer) io.WriteCloser {
		z, _ := zstd.NewWriter(w, zstd.WithWindowSize(4<<20), zstd.WithEncoderConcurrency(1)) // the options are valid
		return z
	}, nil, nil, large, large)
	if out, err := new(thinner).thin(batch, []Range{{From: 2, To: 4}}, 2); err != nil || !bytes.Equal(out.Bytes(), batch.Bytes()) {
		t.Errorf("%d of %d bytes are kept (%v)", out.Len(), batch.Len(), err)
	}
}
