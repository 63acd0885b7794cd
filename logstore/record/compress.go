package record

import (
	"encoding/binary"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// compressor holds the encoders for reuse. It belongs to one goroutine.
type compressor struct {
	lz4w *lz4.Writer
	zstw *zstd.Encoder
	sink []byte // where a streaming encoder writes
}

// Write makes the compressor the sink of its streaming encoder.
func (c *compressor) Write(p []byte) (int, error) {
	c.sink = append(c.sink, p...)
	return len(p), nil
}

// compress appends the compressed src to dst. The codec is not None.
func (c *compressor) compress(codec Codec, dst, src []byte) ([]byte, error) {
	switch codec {
	case Gzip:
		return c.compressGzip(dst, src)
	case Snappy:
		return compressSnappy(dst, src), nil
	case LZ4:
		return c.compressLZ4(dst, src)
	}
	return c.compressZstd(dst, src)
}

// gzipWriters are shared, because each has about a megabyte of tables.
var gzipWriters = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}

func (c *compressor) compressGzip(dst, src []byte) ([]byte, error) {
	w := gzipWriters.Get().(*gzip.Writer)
	c.sink = dst
	w.Reset(c)
	_, err := w.Write(src)
	if err == nil {
		err = w.Close()
	}
	w.Reset(nil) // the pool must not keep the compressor's buffers alive
	gzipWriters.Put(w)
	dst, c.sink = c.sink, nil
	return dst, err
}

// snappyChunk is the size of the chunks that Java clients write.
const snappyChunk = 32 << 10

// compressSnappy writes the framing of snappy-java. Kafka's brokers write it too when they compact,
// so every client reads it.
func compressSnappy(dst, src []byte) []byte {
	const version = 1
	dst = append(dst, snappyFrame[:]...)
	dst = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(dst, version), version)
	for chunk := range slices.Chunk(src, snappyChunk) {
		dst = slices.Grow(dst, 4+s2.MaxEncodedLen(len(chunk)))
		block := s2.EncodeSnappy(dst[len(dst)+4:cap(dst)], chunk)
		dst = append(binary.BigEndian.AppendUint32(dst, uint32(len(block))), block...)
	}
	return dst
}

// compressLZ4 writes what Java clients write: independent blocks of 64 KiB, which is all a consumer
// needs to buffer, and no checksum of the content, as the batch has its CRC.
func (c *compressor) compressLZ4(dst, src []byte) ([]byte, error) {
	if c.lz4w == nil {
		w := lz4.NewWriter(nil)
		if err := w.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(false), lz4.ConcurrencyOption(1)); err != nil {
			return dst, err
		}
		c.lz4w = w
	}
	c.sink = dst
	c.lz4w.Reset(c)
	_, err := c.lz4w.Write(src)
	if err == nil {
		err = c.lz4w.Close()
	}
	dst, c.sink = c.sink, nil
	return dst, err
}

// zstdWindow limits the memory that a streaming consumer needs to decompress a batch. Most batches
// are smaller.
const zstdWindow = 1 << 20

func (c *compressor) compressZstd(dst, src []byte) ([]byte, error) {
	if c.zstw == nil {
		w, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(false), zstd.WithWindowSize(zstdWindow),
			zstd.WithLowerEncoderMem(true))
		if err != nil {
			return dst, err
		}
		c.zstw = w
	}
	return c.zstw.EncodeAll(src, dst), nil
}
