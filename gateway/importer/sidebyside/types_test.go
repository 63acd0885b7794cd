package sidebyside

import (
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// Erlang has computed the checksums.
func TestABindingsTypesAreFoundByItsChecksum(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ listed, checksum, want string }{
		{`""`, "9-jWkQ", "S\x00\x00\x00\x00"},
		{`"a text of more than 12 bytes"`, "KiK0nw", "S\x00\x00\x00\x1ca text of more than 12 bytes"},
		{`"` + importapi.NotUTF8 + `/wA="`, "L-tOHQ", "x\x00\x00\x00\x02\xff\x00"},
		{`-1`, "PJFjTg", "b\xff"},
		{`7`, "8oY58g", "u\x00\x07"},
		{`134217728`, "PFms9A", "I\x08\x00\x00\x00"},
		{`-9007199254740993`, "4KE6Xw", "l\xff\xdf\xff\xff\xff\xff\xff\xff"},
		{`5`, "77toxw", "T\x00\x00\x00\x00\x00\x00\x00\x05"},
		{`1.5`, "wcwIYg", "f\x3f\xc0\x00\x00"},
		{`-0.0`, "8_eJJQ", "d\x80\x00\x00\x00\x00\x00\x00\x00"},
		{`2.31`, "WoKqWQ", "d\x40\x02\x7a\xe1\x47\xae\x14\x7b"},
		{`2.31`, "yxy03Q", "D\x02\x00\x00\x01\x36"},
		{`1.4294967281`, "y6GzdQ", "D\x01\xff\xff\xff\xf1"},
		{`true`, "xAeaxw", "t\x01"},
		{`"undefined"`, "koRX4A", "V"},
		{`"undefined"`, "3OWXwQ", "S\x00\x00\x00\x09undefined"},
		{`["a",1]`, "ErA87w", "A\x00\x00\x00\x0fS\x00\x00\x00\x01al\x00\x00\x00\x00\x00\x00\x00\x01"},
		{`{"a":false}`, "v6XGbw", "F\x00\x00\x00\x04\x01at\x00"},
		{`[1]`, "uj-OBw", "A\x00\x00\x00\x05I\x00\x00\x00\x01"},
		{`1`, "no-fit", ""},
		{`[` + strings.Repeat("1,", 50) + `1]`, "no-fit", ""},
	} {
		b, _ := guessTypes(importapi.Binding{Arguments: []byte(`{"x-match":"any","h":` + c.listed + `}`), PropertiesKey: "key~" + c.checksum})
		if b.IsInexact != (c.want == "" || c.want[0] == 'T') || c.want != "" && !strings.HasSuffix(string(b.Table), "\x01h"+c.want+"\x07x-matchS\x00\x00\x00\x03any") {
			t.Errorf("%s with %s becomes %q, inexact=%t", c.listed, c.checksum, b.Table, b.IsInexact)
		}
	}
}

func TestManyIntegersOfOneTypeAreFound(t *testing.T) {
	t.Parallel()
	var bound message.TableBuilder
	for _, name := range "abcdefgh" {
		bound.Int64(string(name), 1)
	}
	table, _ := bound.Table()
	var b importapi.Binding
	b.SetArguments(table)
	if got, _ := guessTypes(importapi.Binding{Arguments: b.Arguments, PropertiesKey: "~" + checksumOf(table)}); string(got.Table) != string(b.Table) {
		t.Errorf("%s becomes %q", b.Arguments, got.Table)
	}
}
