package record

import (
	"errors"
	"testing"
)

func TestOnlyTheLogParsesRemoteRefs(t *testing.T) {
	ref := Ref{Pack: "id/packs/1/1-A", BlockPos: 1 << 20, BlockSize: 9000, Index: 1, Size: 5000, CRC: 1<<32 - 1, Values: 4000}
	raw := Empty(3, 9, 1, nil).RemoteRef(ref).Bytes()
	remoteRef, _, err := ParseLogged(raw)
	if err != nil || remoteRef.Ref() != ref || remoteRef.LastOffset() != 9 {
		t.Fatalf("%x: %v", raw, err)
	}
	_, _, parsing := Parse(raw)
	_, _, trusting := ParseTrusted(raw)
	_, ofHeader := ParseHeader(raw)
	for i, err := range []error{parsing, trusting, ofHeader, remoteRef.Validate(Limits{})} {
		if !errors.Is(err, ErrCodec) {
			t.Errorf("call %d: %v", i, err)
		}
	}
}

func TestARemoteRefNamesAPossibleBatch(t *testing.T) {
	for _, ref := range []Ref{
		{BlockSize: 100, Size: 100},
		{Pack: "p", BlockSize: 100},
		{Pack: "p", BlockSize: 100, Size: 101},
		{Pack: "p", BlockSize: MaxBatchSize + 1, Size: 100},
	} {
		if _, _, err := ParseLogged(Empty(0, 0, 1, nil).RemoteRef(ref).Bytes()); !errors.Is(err, ErrMalformed) {
			t.Errorf("%+v: %v", ref, err)
		}
	}
}
