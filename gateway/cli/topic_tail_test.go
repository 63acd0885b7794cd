package cli

import (
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/management/polylog"
)

func TestTailMarksDecodedJSONThatIsCut(t *testing.T) {
	t.Parallel()
	whole, cut := &polylog.Decoded{ID: 1, JSON: `"é"`, Bytes: 4}, &polylog.Decoded{ID: 2, JSON: `123`, Bytes: 5}
	for want, m := range map[string]*polylog.KeyedMessage{
		`key "é", 0 bytes: schema 2 123[2 bytes left out]`: {KeyDecoded: whole, Decoded: cut},
		`key 123[2 bytes left out], 0 bytes: schema 1 "é"`: {KeyDecoded: cut, Decoded: whole},
	} {
		var out strings.Builder
		if err := printTailed(&apiRequest{Env: Env{Stdout: &out}}, m); err != nil || !strings.HasSuffix(out.String(), want+"\n") {
			t.Errorf("got %q and %v, want the end %s", out.String(), err, want)
		}
	}
}
