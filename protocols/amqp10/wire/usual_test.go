package wire

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestUsualFramesDecodeAsTheGeneralDecoderDoes(t *testing.T) {
	t.Parallel()
	usual := [][]byte{
		append((&Transfer{Handle: 3, DeliveryID: Some(70000), DeliveryTag: []byte("tag"), MessageFormat: Some(0)}).AppendTo(nil), "payload"...),
		(&Transfer{DeliveryTag: []byte{}, Settled: true, More: true, Aborted: true, Batchable: true}).AppendTo(nil),
		(&Disposition{Role: Receiver, First: 7, Settled: true, State: State{Kind: Accepted}}).AppendTo(nil),
		(&Disposition{Role: Receiver, First: 255, Last: 300, State: State{Kind: Accepted}, Batchable: true}).AppendTo(nil),
		[]byte("\x00\x53\x14\xd0\x00\x00\x00\x0b\x00\x00\x00\x04\x43\x52\x01\xa0\x01t\x43payload"),
	}
	r := seed.Rand(t)
	for i := range 20_000 {
		body, changes := bytes.Clone(usual[i%len(usual)]), min(i/len(usual), 1+i%3)
		for range changes {
			at := r.IntN(len(body))
			body[at] = []byte{body[at] + 1, body[at] - 1, byte(formatNull + r.IntN(6)), byte(r.IntN(256))}[r.IntN(4)]
			if r.IntN(10) == 0 {
				body = body[:at+1]
			}
		}
		got, payload := new(Decoder).decodeUsual(body)
		if got == nil && changes > 0 {
			continue
		}
		want, wantPayload, err := new(Decoder).decodeAny(body)
		if err != nil || !reflect.DeepEqual(got, want) || !bytes.Equal(payload, wantPayload) {
			t.Fatalf("%x: got %+v, want %+v, %v", body, got, want, err)
		}
	}
}
