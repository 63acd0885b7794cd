package e2e

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
)

func TestProbeCrossesTheProtocolsAndLeavesNothing(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{TLS: true, STOMP: true})
	binary, err := harness.Binary()
	must(t, err)
	plain := []string{"probe", "-amqp", b.AMQP, "-kafka", b.Kafka, "-mqtt", b.MQTT}
	for _, c := range []struct {
		flags  string
		passes bool
		want   string
	}{
		{"", true, "AMQP received what was sent by AMQP, Kafka, MQTT\nKafka received"},
		{"-kafka=", true, "MQTT received what was sent by AMQP, MQTT\n"},
		{"-amqp tls://" + b.TLS.AMQP + " -kafka tls://" + b.TLS.Kafka + " -mqtt tls://" + b.TLS.MQTT + " -ca " + b.TLS.CA, true, "MQTT received"},
		{"-stomp tls://" + b.TLS.STOMP + " -ca " + b.TLS.CA, true, "STOMP received what was sent by AMQP, Kafka, MQTT, STOMP\n"},
		{"-mqtt tls://" + b.TLS.MQTT, false, "by MQTT: tls:"},
		{"-user nobody -password-file -", false, "by AMQP: Exception (403)"},
	} {
		cmd := exec.Command(binary, append(plain, strings.Fields(c.flags)...)...)
		cmd.Stdin = strings.NewReader("secret")
		text, err := cmd.CombinedOutput()
		if (err == nil) != c.passes || !strings.Contains(string(text), c.want) {
			t.Errorf("with %q: %v, and %q in place of %q", c.flags, err, text, c.want)
		}
	}
	if topics := execute(t, "", nil, binary, "topic", "list", "-http", b.HTTP); strings.Contains(topics, "probe") {
		t.Errorf("a queue is left:\n%s", topics)
	}
}

func TestProbeWorksWithoutTheDefaultVhost(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true, Args: []string{"--set", "vhosts=[shop]"}})
	binary, err := harness.Binary()
	must(t, err)
	text := execute(t, "", nil, binary, "probe", "-amqp", b.AMQP, "-kafka", b.Kafka, "-mqtt", b.MQTT, "-vhost", "shop")
	if strings.Count(text, "received what was sent by AMQP, Kafka, MQTT") != 3 {
		t.Errorf("the probe says:\n%s", text)
	}
}
