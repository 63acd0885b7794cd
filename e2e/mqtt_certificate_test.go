package e2e

import (
	"testing"

	paho "github.com/eclipse/paho.mqtt.golang"

	"github.com/polylog-broker/polylog/e2e/harness"
)

func TestMQTTClientIsTheUserThatItsCertificateNames(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{TLS: true, Args: []string{
		"--set", "mqtt.anonymous=none", "--set", `vhosts=["/", plant]`,
		"--set", "users=[{name: pump, password: sesame, vhosts: [plant]}]",
	}})
	for _, c := range []struct {
		certificate, user string
		admitted          bool
	}{
		{"pump", "plant:pump", true},
		{"pump", "plant:", true},
		{"pump", "", false}, // the user has no right in the default vhost
		{"stranger", "plant:pump", false},
		{"", "plant:pump", false},
	} {
		client := paho.NewClient(paho.NewClientOptions().AddBroker("ssl://" + b.TLS.MQTT).
			SetTLSConfig(b.TLS.Config(t, c.certificate)).SetUsername(c.user).SetProtocolVersion(4))
		token := client.Connect()
		if token.Wait(); (token.Error() == nil) != c.admitted {
			t.Errorf("the certificate of %q with the user name %q: %v", c.certificate, c.user, token.Error())
		}
		client.Disconnect(0)
	}
}
