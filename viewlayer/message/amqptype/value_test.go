package amqptype

import (
	"bytes"
	"math"
	"strings"
	"testing"
)

func TestIntegersComeBack(t *testing.T) {
	for _, n := range []int64{0, 1, -1, 127, 128, -128, -129, 255, 256, math.MaxInt32, math.MinInt32, math.MaxInt64, math.MinInt64} {
		for want, b := range map[int64][]byte{n: AppendLong(nil, n), int64(int32(n)): AppendInt(nil, int32(n)), int64(uint32(n)): AppendUint(nil, uint32(n))} {
			v := MustParse(b)
			got, ok := v.Int()
			if _, unsigned := v.Uint(); got != want || !ok || unsigned != (want >= 0) {
				t.Errorf("%x is %d, want %d", b, got, want)
			}
		}
	}
	if _, ok := MustParse(AppendUlong(nil, math.MaxUint64)).Int(); ok {
		t.Error("the largest ulong fits an int64")
	}
}

func TestCompoundsOfEverySize(t *testing.T) {
	for size := 240; size < 270; size++ {
		text := strings.Repeat("x", size)
		b, array := Begin([]byte("before"))
		for range 2 {
			var entries, list int
			b, entries = Begin(b)
			b, list = Begin(AppendSymbol(b, "key"))
			b = EndFields(AppendNull(AppendStrings(AppendNull(b), []string{text})), list)
			b = EndMap(b, entries)
		}
		v := MustParse(EndMapArray(b, array)[len("before"):])
		maps := v.Elements()
		maps.Next()
		list := maps.Next().Get("key")
		fields := list.Elements()
		first, texts := fields.Next(), fields.Next().Elements()
		if got, _ := texts.Next().Text(); v.Kind() != Array || list.Len() != 2 || !first.IsNull() || string(got) != text {
			t.Errorf("%d bytes came back as %q in a list of %d", size, got, list.Len())
		}
	}
}

func nested(depth int) []byte {
	b := AppendNull(nil)
	for range depth {
		list, mark := Begin(nil)
		b = EndList(append(list, b...), mark)
	}
	return b
}

var malformed = map[string]string{
	"nothing":               "",
	"unknown code":          "\x46",
	"half a number":         "\x70\x00",
	"half a size":           "\xb0\x00",
	"4 GiB of binary":       "\xb0\xff\xff\xff\xff",
	"no UTF-8":              "\xa1\x01\xff",
	"a third boolean":       "\x56\x02",
	"no count":              "\xc0\x00",
	"billions in a list":    "\xd0\x00\x00\x00\x05\xff\xff\xff\xff\x40",
	"billions of nulls":     "\xf0\x00\x00\x00\x05\xff\xff\xff\xff\x40",
	"nulls in many arrays":  "\xe0\x35\x11\xe0" + strings.Repeat("\x02\xff\x40", 17),
	"bytes after elements":  "\xc0\x03\x01\x40\x40",
	"a key alone":           "\xc1\x02\x01\x40",
	"a descriptor alone":    "\x00\x53\x01",
	"described descriptors": strings.Repeat("\x00", 1000),
	"many descriptors":      strings.Repeat("\x00\x44", descriptorsMax+1) + "\x40",
	"too deep":              string(nested(DepthMax + 1)),
}

func TestMalformedValuesAreRefused(t *testing.T) {
	for name, b := range malformed {
		if _, _, err := Parse([]byte(b)); err == nil {
			t.Errorf("%s was accepted", name)
		}
	}
	MustParse(nested(DepthMax))
	MustParse([]byte("\xe0\x32\x10\xe0" + strings.Repeat("\x02\xff\x40", 16)))
}

// walk calls every method on all that lies in a value, and returns the number of values.
func walk(v Value) int {
	v.Bool()
	v.Int()
	v.Float()
	v.Timestamp()
	v.Bytes()
	v.Bare().Code(nil)
	v.Get("key")
	n := 1
	for it := v.Elements(); it.More(); {
		n += walk(it.Next())
	}
	return n
}

func FuzzParse(f *testing.F) {
	for _, b := range malformed {
		f.Add([]byte(b))
	}
	f.Add(nested(3))
	f.Add(AppendSymbols(AppendDescriptor(nil, 7), []string{"a", "b"}))
	f.Fuzz(func(t *testing.T, b []byte) {
		v, rest, err := Parse(b)
		if err != nil {
			return
		}
		if again := append(v.Clone().AppendTo(nil), rest...); !bytes.Equal(again, b) {
			t.Fatalf("%x came back as %x", b, again)
		}
		if n := walk(v); n > len(b)+WeightlessMax {
			t.Fatalf("%d bytes hold %d values", len(b), n)
		}
	})
}
