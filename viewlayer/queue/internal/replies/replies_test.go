package replies

import (
	"fmt"
	"testing"

	"github.com/polylog-broker/polylog/logstore/record"
)

func TestAFullHistoryRefusesNewSendersAndForgetsNone(t *testing.T) {
	t.Parallel()
	var h History
	var s Senders
	var ids []ID
	unique := func() []byte { return fmt.Append(nil, len(ids)) }
	for range sendersMax {
		ids = append(ids, s.Acquire(unique))
		h.NoteAccepted(ids[len(ids)-1])
	}
	if h.MayAccept(Offer{ID: s.Acquire(unique)}) || !h.WasAccepted(ids[0]) {
		t.Error("the history has made room for a new sender")
	}
	s.Release(ids[0])
	if id := s.Acquire(unique); !h.MayAccept(Offer{ID: id}) || h.WasAccepted(id) {
		t.Errorf("a known sender's next offer %v is refused, or counts as a duplicate", id)
	}
}

func TestOnlyAWholeOfferIsDecoded(t *testing.T) {
	t.Parallel()
	b, want := record.NewBuilder(), Offer{[16]byte{1}, 2, ID{Sender{3}, 4}}
	b.Append(5, nil, []byte("body"), nil)
	request, err := want.Encode(b)
	if err != nil {
		t.Fatal(err)
	}
	if got, rec, at, err := Decode(request); err != nil || got != want || at != 5 || string(rec.Value) != "body" {
		t.Errorf("decoded %+v, %+v, %d, %v", got, rec, at, err)
	}
	for n := range request {
		if _, _, _, err := Decode(request[:n]); err == nil {
			t.Errorf("the first %d bytes were decoded", n)
		}
	}
}
