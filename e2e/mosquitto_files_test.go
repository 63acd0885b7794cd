package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	paho "github.com/eclipse/paho.mqtt.golang"
	"github.com/eclipse/paho.mqtt.golang/packets"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// mosquitto_passwd made these hashes of the password "sesame".
const mosquittoPasswords = `pump:$7$101$qkLK39UfuY4MHSi+$i2sJBgBJFvpbTSpkoqzKPf2h0uzDY/u9qrhjdMy2YjjZ6mSoahFM6RDJQDmAK/t6XhovZA7yPKCGozozA2S3KA==
panel:$6$uaXvGd9IFns9/M9s$G05uGPA058J4Dkz2NkwVLguJ6r/lMZAlLeK75JEHGfXOg5oj6U0SRXEcR3Uw9cdWa+drRd2WdFkqDTk5caRb5w==
`

func TestDevicesKeepTheirMosquittoPasswordsAndRules(t *testing.T) {
	t.Parallel()
	b, dir := harness.Start(t, harness.Options{}), t.TempDir()
	passwords, acl := filepath.Join(dir, "passwd"), filepath.Join(dir, "acl")
	must(t, os.WriteFile(passwords, []byte(mosquittoPasswords), 0o600))
	must(t, os.WriteFile(acl, []byte("pattern readwrite dev/%u/#\nuser panel\ntopic read dev/#\n"), 0o600))
	loginSays(t, b, "user import "+acl, 1, "line 1")
	loginSays(t, b, "user import "+passwords, 0, "imported 2 users")
	loginSays(t, b, "permission import "+acl, 0, "imported 2 rules")
	loginSays(t, b, "permission list-mqtt", 0, "user panel topic read dev/#")

	connect := func(user, password string) (paho.Client, error) {
		c := paho.NewClient(paho.NewClientOptions().AddBroker("tcp://" + b.MQTT).SetClientID(user).
			SetUsername(user).SetPassword(password).SetAutoReconnect(false))
		t.Cleanup(func() { c.Disconnect(0) })
		token := c.Connect()
		token.Wait()
		return c, token.Error()
	}
	if _, err := connect("pump", "guess"); !errors.Is(err, packets.ErrorRefusedBadUsernameOrPassword) {
		t.Fatalf("a wrong password: %v", err)
	}
	pump, err := connect("pump", "sesame")
	must(t, err)
	panel, err := connect("panel", "sesame")
	must(t, err)
	got := make(chan string, 1)
	panel.Subscribe("#", 1, func(_ paho.Client, m paho.Message) { got <- m.Topic() }).Wait()
	refused := pump.Subscribe("dev/panel/#", 1, nil)
	if refused.Wait(); refused.(*paho.SubscribeToken).Result()["dev/panel/#"] != 0x80 {
		t.Fatal("a device may subscribe to the topics of another")
	}
	pump.Publish("dev/pump/rpm", 1, false, "900").Wait()
	await(t, "the message", func() error {
		if len(got) == 0 {
			return errors.New("none has come")
		}
		return expectText(<-got, "dev/pump/rpm")
	})
	loginSays(t, b, "permission clear-mqtt", 0)
	await(t, "the end of the connections", func() error {
		if pump.IsConnectionOpen() || panel.IsConnectionOpen() {
			return errors.New("a client without rights is connected")
		}
		return nil
	})
}
