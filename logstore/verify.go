package logstore

import (
	"errors"
	"fmt"
	"io"

	"github.com/polylog-broker/polylog/logstore/segment"
)

// The functions of this file compare a segment file with its checksums, in constant memory. They
// return a *CorruptError for damage. Check is more thorough, but needs exclusive access to the log.

func verifySealed(r io.ReaderAt, name string, size int64) error {
	index, err := segment.OpenSealed(r, size)
	if err == nil {
		err = index.VerifyBlocks(r)
	}
	if errors.Is(err, segment.ErrBadIndex) || errors.Is(err, segment.ErrNotSealed) {
		return &CorruptError{File: name, Pos: size, What: err.Error()}
	} else if err != nil {
		return unreadable(name, size, err)
	}
	return verifyEntries(r, name, int64(index.DataEnd), nil)
}

// verifyEntries verifies a segment's header, and its entries up to end, which must be an entry
// boundary. It gives the operations of each entry to visit, which may be nil.
func verifyEntries(r io.ReaderAt, name string, end int64, visit func([]appliedOp)) error {
	head := make([]byte, segment.HeaderSize)
	if err := segment.ReadFull(r, head, 0); err != nil {
		return unreadable(name, 0, err)
	}
	h, err := segment.ParseHeader(head)
	if err == nil && segmentName(h.ID, h.Generation) != name {
		err = fmt.Errorf("the header is for segment %d, generation %d, which does not match the file name", h.ID, h.Generation)
	}
	if err != nil {
		return &CorruptError{File: name, What: err.Error()}
	}
	var ops []appliedOp
	for sc := segment.NewScanner(r, h.Salt, segment.HeaderSize, end); int64(sc.Pos()) < end; {
		pos := int64(sc.Pos())
		e, err := sc.Next()
		if err != nil && !errors.Is(err, segment.ErrBadEntry) && !errors.Is(err, segment.ErrNoEntry) {
			return unreadable(name, pos, err)
		}
		if err == nil {
			ops, err = decodeEntry(&e, ops[:0])
		}
		if isStagedReadError(err) {
			return unreadable(name, pos, err)
		}
		if err != nil {
			return &CorruptError{File: name, Pos: pos, What: err.Error()}
		}
		if visit != nil {
			visit(ops)
		}
	}
	return nil
}
