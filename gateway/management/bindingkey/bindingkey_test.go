package bindingkey

import (
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
)

func TestWildcardsThatHaveNoEffectGetAWarning(t *testing.T) {
	for _, c := range []struct{ exchangeType, key, want string }{
		{"direct", "#", "is a direct exchange"},
		{"direct", "order", ""},
		{"topic", "order.*.#", ""},
		{"topic", "order*", "inside a word"},
		{"fanout", "order*", ""},
		{"", "#", "if the exchange is direct"},
	} {
		if got := Warning("events", exchange.Type(c.exchangeType), c.key, ""); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%v: %q", c, got)
		}
	}
}
