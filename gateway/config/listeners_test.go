package config

import (
	"fmt"
	"os"
	"path/filepath"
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

		{":1,out://:2", "", "needs a name"},
		{"in://:1,", "", "has no address"},
		{"in://", "", "has no address"},
		{"://:1", "", "not HOST:PORT"},
		{"in://:1,IN://:2", "", "twice"},
		{"i/n://:1", "", "letters, digits"},
		{"SASL_SSL://:1", "", "implies authentication"},
		{"SSL://:1", "", "move it to kafka.listen_tls"},
		{"in://:70000", "", "the port is"},
		{"in://:1", "in://:2", "without a host"},
		{"in://:1", "out://there:2", "use the same names"},
		{"in://:1", "there:2", "use the same names"},
		{":1", "in://there:2", "use the same names"},
	} {
		loaded, err := Load("", nil, []Override{{"kafka.listen", c.listen, "test"}, {"kafka.advertise", c.advertise, "test"}})
		if got := listenersOrError(loaded, err); !strings.Contains(got, c.want) {
			t.Errorf("%q advertised as %q: %s, want %s", c.listen, c.advertise, got, c.want)
		}
	}
}

func TestKafkaListenersMayBeAYAMLList(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"listen:\n  - in://:1\n  - out://:2\n  advertise: ['out://there:3']": "[{in :1 } {out :2 there:3}]",
		"listen: [{name: in, address: 0.0.0.0, port: 1}]":                    "each entry must be one address; allowed: HOST:PORT",
	} {
		file := filepath.Join(t.TempDir(), "polylog.yaml")
		if err := os.WriteFile(file, []byte("kafka:\n  "+text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := listenersOrError(Load(file, nil, nil)); !strings.Contains(got, want) {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}

func listenersOrError(c *Config, err error) string {
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(c.Kafka.Listeners())
}
