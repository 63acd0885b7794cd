package importapi

import (
	"bytes"
	"reflect"
	"testing"
)

func TestMessagesAreDecodedAsEncodedOrRefused(t *testing.T) {
	want := Messages{Queue: "a\nb", Token: []byte("t"), From: 7, Messages: []Message{
		{Exchange: []byte("x"), RoutingKey: []byte{}, Properties: []byte{0, 0}, Body: bytes.Repeat([]byte("\n"), 200), Offset: 5e9},
	}}
	body := want.Encode()
	if got, err := DecodeMessages(body); err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("decoded %+v (%v)", got, err)
	}
	for n := bytes.IndexByte(body, '\n') + 2; n < len(body); n++ {
		if _, err := DecodeMessages(body[:n]); err == nil {
			t.Errorf("the first %d of %d bytes are accepted", n, len(body))
		}
	}
	if _, err := DecodeMessages(Messages{Messages: make([]Message, MessagesMax+1)}.Encode()); err == nil {
		t.Error("too many messages are accepted")
	}
}
