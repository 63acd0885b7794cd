package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestKafkaListenersAreReadOrRefused(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ listen, advertise, want string }{
		{":1", "there:2", "[{ :1 there:2}]"},
		{"", "there:2", "[]"},
		{"PLAINTEXT://:1", "plaintext://there:2", "[{plaintext :1 there:2}]"},
		{"in://:1, out://[::1]:2", "out://there:3", "[{in :1 } {out [::1]:2 there:3}]"},

		{":1,out://:2", "", "has no name"},
		{"in://:1,", "", "has no address"},
		{"in://", "", "has no address"},
		{"://:1", "", "not HOST:PORT"},
		{"in://:1,IN://:2", "", "twice"},
		{"i/n://:1", "", "letters, digits"},
		{"SASL_SSL://:1", "", "neither is served"},
		{"in://:70000", "", "the port is"},
		{"in://:1", "in://:2", "without a host"},
		{"in://:1", "out://there:2", "use the same names"},
		{"in://:1", "there:2", "use the same names"},
		{":1", "in://there:2", "use the same names"},
	} {
		loaded, err := Load("", nil, []Override{{"kafka.listen", c.listen, "test"}, {"kafka.advertise", c.advertise, "test"}})
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(loaded.Kafka.Listeners())
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%q advertised as %q: %s, want %s", c.listen, c.advertise, got, c.want)
		}
	}
}
