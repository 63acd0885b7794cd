package schema

import (
	"context"
	"testing"
	"time"
)

func TestAClientsTextStaysOutOfThePublishersLane(t *testing.T) {
	f := newFixture(t)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	f.r.parsed.stored <- struct{}{}
	for kind, text := range map[Type]string{Avro: `{ "type": "int" }`, JSON: `{ "type": "number" }`, Protobuf: `syntax = "proto3"; message A {}`} {
		// The text is stored in another form, which the cache does not have yet.
		_, _, err := f.Register(ctx, string(kind), Schema{Type: kind, Text: "\ufeff" + text + "\r\n"}, 0)
		f.must(err)
	}
}
