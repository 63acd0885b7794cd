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
		if got, isExact := DescribeArguments(table); err != nil || !isExact || string(got) != `{"h":`+want+`}` {
			t.Errorf("%s comes back as %s, exact=%t: %v", shown, got, isExact, err)
		}
	}
	var b message.TableBuilder
	b.Timestamp("h", 5)
	table, _ := b.Table()
	if got, isExact := DescribeArguments(table); isExact {
		t.Errorf("a timestamp passes as %s", got)
	}
}
