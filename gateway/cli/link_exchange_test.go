package cli

import (
	"strings"
	"testing"
)

func TestALinkWarnsOfWildcardsThatHaveNoEffect(t *testing.T) {
	for _, c := range []struct{ exchangeType, key, want string }{
		{"direct", "#", "because the exchange is direct"},
		{"direct", "order", ""},
		{"topic", "order.*.#", ""},
		{"topic", "order*", "whole words"},
		{"fanout", "order*", ""},
		{"", "#", "if the exchange is direct"},
	} {
		if got := bindingKeyWarning(c.exchangeType, c.key); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%v: %q", c, got)
		}
	}
}
