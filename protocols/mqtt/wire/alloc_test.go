package wire

import "testing"

// relay returns a function that does a server's work for one message: it decodes a PUBLISH, walks
// its properties, encodes the delivery, and encodes and decodes an acknowledgement.
func relay(tb testing.TB, words string) func() {
	in, out, scratch := spell(words), make([]byte, 0, 256), make(Properties, 0, 256)
	return func() {
		var p Publish
		f, _, _ := client5.Split(in)
		if err := p.Decode(f); err != nil {
			tb.Fatal(err)
		}
		list := scratch
		for property := range p.Properties.All() {
			list = list.Add(property)
		}
		p.Properties = list
		ack := Ack{Type: PUBACK, PacketID: p.PacketID}
		f, _, _ = server5.Split(p.Append(ack.Append(out, V5), V5))
		if err := ack.Decode(f); err != nil {
			tb.Fatal(err)
		}
	}
}

func TestPublishAndDeliverAllocateNothing(t *testing.T) {
	run := relay(t, "32 (' 1234 (23 0001 02 00010000 08 'reply 26 'k 'v) 'payload)")
	if n := testing.AllocsPerRun(100, run); n != 0 {
		t.Errorf("%v allocations for a message", n)
	}
}

func BenchmarkRelay(b *testing.B) {
	run := relay(b, "32 ('sensors/room1/temp 1234 () 'payload)")
	b.ReportAllocs()
	for b.Loop() {
		run()
	}
}
