package importapi

import (
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

func TestABindingsArgumentsKeepWhatRoutingCompares(t *testing.T) {
	t.Parallel()
	for shown, want := range map[string]string{
		`null`: `null`, `5`: `5`, `5.0`: `5e+00`, `true`: `true`, `"5"`: `"5"`, `[1,{"a":null}]`: `[1,{"a":null}]`,
		`"` + NotUTF8 + `/wE="`: `"` + NotUTF8 + `/wE="`, `"` + NotUTF8 + `YWJj"`: `"abc"`,
	} {
		table, err := ParseArguments([]byte(`{"h":` + shown + `}`))
		if got, isExact := describeArguments(table); err != nil || !isExact || string(got) != `{"h":`+want+`}` {
			t.Errorf("%s comes back as %s, exact=%t: %v", shown, got, isExact, err)
		}
	}
}

func TestABindingHasATableOnlyIfRabbitMQCanTakeIt(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]string{
		"T\x00\x00\x00\x00\x00\x00\x00\x05":                "T\x00\x00\x00\x00\x00\x00\x00\x05",
		"U\x00\x05":                                        "s\x00\x05",
		"f\x7f\xc0\x00\x00":                                "", // no number
		"A\x00\x00\x00\x02b\x01":                           "A\x00\x00\x00\x02b\x01",
		"A\x00\x00\x00\x0aF\x00\x00\x00\x05\x01nU\x00\x05": "A\x00\x00\x00\x0aF\x00\x00\x00\x05\x01ns\x00\x05",
	} {
		encode := func(value string) string { return string([]byte{0, 0, 0, byte(2 + len(value)), 1, 'h'}) + value }
		table, _, err := message.ParseTable([]byte(encode(value)))
		var b Binding
		if b.SetArguments(table); err != nil || b.IsInexact != (want == "" || want[0] == 'T') || want != "" && string(b.Table) != encode(want) {
			t.Errorf("%q becomes %+v: %v", value, b, err)
		}
		if string(table.Bytes()) != encode(value) {
			t.Errorf("%q was changed", value)
		}
	}
}
