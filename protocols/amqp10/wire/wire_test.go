package wire

import (
	"bytes"
	"errors"
	"math"
	"reflect"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// samples has every performative with all of its fields set.
func samples() []Performative {
	b, mark := amqptype.Begin(nil)
	b = amqptype.EndMap(amqptype.AppendLong(amqptype.AppendSymbol(b, "key"), -7), mark)
	mapping, symbols := amqptype.MustParse(b), []string{"a", strings.Repeat("b", 300)}
	failure := &Error{NotFound, "gone", mapping}
	terminus := Terminus{"/queues/q", true, 2, "never", 9, true, mapping, symbols}
	modified := State{Kind: Modified, DeliveryFailed: true, UndeliverableHere: true, Annotations: mapping}
	return []Performative{
		&Open{"id", "vhost:v", 512, 7, 1000, symbols, symbols[:1], mapping},
		&Begin{Some(3), 1, 2, 3, 4, symbols, symbols[:1], mapping},
		&Attach{
			"link", 5, Receiver, SendSettled, ReceiveSecond, &Source{terminus, "copy", mapping, modified, symbols[:1]}, &Target{Terminus: terminus},
			mapping, true, Some(0), 1 << 40, symbols, symbols[:1], mapping,
		},
		&Attach{Target: &Target{Terminus{Capabilities: symbols}, true}},
		&Flow{Some(1), 2, 3, 4, Some(5), Some(math.MaxUint32), Some(0), Some(300), true, true, mapping},
		&Transfer{1, Some(2), []byte("tag"), Some(0), true, true, Some(1), State{TxnID: []byte("t")}, true, true, true},
		&Disposition{Receiver, 1, 9, true, modified, true},
		&Disposition{First: 4, Last: 4, State: State{Kind: Accepted, TxnID: []byte("t")}},
		&Disposition{State: State{Kind: Rejected, Error: failure}},
		&Disposition{State: State{Kind: Declared, TxnID: []byte("t")}},
		&Disposition{State: State{Kind: Received}},
		&Detach{1, true, failure}, &End{failure}, &Close{},
		&SASLMechanisms{symbols}, &SASLInit{"PLAIN", []byte{}, "host"}, &SASLChallenge{[]byte{}},
		&SASLResponse{[]byte("r")}, &SASLOutcome{SASLAuth, []byte("d")},
	}
}

func TestPerformativesComeBack(t *testing.T) {
	for _, want := range samples() {
		frame := AppendFrame(nil, 7, want)
		h, err := ParseFrameHeader(frame, 1<<16)
		if err != nil || int(h.Size) != len(frame) || h.Channel != 7 {
			t.Fatalf("%T has the header %+v, %v", want, h, err)
		}
		if got, _, err := new(Decoder).Decode(frame[h.BodyAt:]); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, %v; want %+v", got, err, want)
		}
	}
}

func TestDefaultsAndSymbolicDescriptors(t *testing.T) {
	got, _, err := new(Decoder).Decode([]byte("\x00\xa3\x0eamqp:open:list\xc0\x04\x01\xa1\x01c"))
	if want := (&Open{ContainerID: "c", MaxFrameSize: math.MaxUint32, ChannelMax: math.MaxUint16}); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestMalformedFramesAreRefused(t *testing.T) {
	for name, body := range map[string]string{
		"no descriptor":       "\x45",
		"unknown descriptor":  "\x00\x53\x99\x45",
		"no list":             "\x00\x53\x17\x43",
		"missing handle":      "\x00\x53\x14\x45",
		"text for a handle":   "\x00\x53\x14\xc0\x03\x01\xa1\x00",
		"handle of 64 bits":   "\x00\x53\x14\xc0\x0a\x01\x80\x00\x00\x00\x01\x00\x00\x00\x00",
		"long tag":            "\x00\x53\x14\xc0\x26\x03\x43\x43\xa0\x21" + strings.Repeat("t", 33),
		"payload after end":   "\x00\x53\x17\x45\x40",
		"error without cause": "\x00\x53\x17\xc0\x05\x01\x00\x53\x1d\x45",
		"unknown state":       "\x00\x53\x15\xc0\x09\x05\x41\x43\x40\x40\x00\x53\x1d\x45",
		"many mechanisms":     string((&SASLMechanisms{make([]string, symbolsMax+1)}).AppendTo(nil)),
	} {
		_, _, err := new(Decoder).Decode([]byte(body))
		if e, ok := errors.AsType[*Error](err); !ok || e.Condition != DecodeError {
			t.Errorf("%s: got %v", name, err)
		}
	}
	for _, header := range []string{"\x00\x00\x02\x01\x02\x00\x00\x00", "\x00\x00\x00\x08\x01\x00\x00\x00", "\x00\x00\x00\x08\x03\x00\x00\x00", "\x00\x00\x00\x08\x02\x02\x00\x00"} {
		if _, err := ParseFrameHeader([]byte(header), MinMaxFrameSize); err == nil {
			t.Errorf("the header %x was accepted", header)
		}
	}
}

func TestFrequentFramesAllocateNothing(t *testing.T) {
	most := Some(math.MaxUint32)
	transfer := &Transfer{math.MaxUint32, most, make([]byte, tagMax), most, true, true, Some(1), State{}, true, true, true}
	if size := len(transfer.AppendTo(nil)); size > TransferMax {
		t.Errorf("a transfer has %d bytes", size)
	}
	var d Decoder
	buf := make([]byte, 0, 200)
	for _, p := range []Performative{transfer, &Flow{Handle: most}, &Disposition{State: State{Kind: Accepted}}} {
		if n := testing.AllocsPerRun(100, func() {
			if _, _, err := d.Decode(p.AppendTo(buf)); err != nil {
				t.Fatal(err)
			}
		}); n > 0 {
			t.Errorf("%T takes %v allocations", p, n)
		}
	}
}

func FuzzDecode(f *testing.F) {
	for _, p := range samples() {
		f.Add(p.AppendTo(nil))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		p, _, err := new(Decoder).Decode(body)
		if err != nil {
			return
		}
		encoded := p.AppendTo(nil)
		again, _, err := new(Decoder).Decode(encoded)
		if err != nil || !bytes.Equal(again.AppendTo(nil), encoded) {
			t.Fatalf("%+v came back as %+v, %v", p, again, err)
		}
	})
}
