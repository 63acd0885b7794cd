package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	paho "github.com/eclipse/paho.mqtt.golang"
	"github.com/eclipse/paho.mqtt.golang/packets"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

func TestDevicesKeepTheirMosquittoPasswordsAndRules(t *testing.T) {
	t.Parallel()
	b, dir := harness.Start(t, harness.Options{}), t.TempDir()
	passwords, acl := filepath.Join(dir, "passwd"), filepath.Join(dir, "acl")
	must(t, os.WriteFile(passwords, []byte(client.MosquittoPasswords), 0o600))
	must(t, os.WriteFile(acl, []byte("pattern readwrite dev/%u/#\nuser panel\ntopic read dev/#\n"), 0o600))
	admin.LoginSays(t, b, "user import "+acl, 1, "line 1")
	admin.LoginSays(t, b, "user import "+passwords, 0, "imported 2 users")
	admin.LoginSays(t, b, "permission import "+acl, 0, "imported 2 rules")
	admin.LoginSays(t, b, "permission list-mqtt", 0, "user panel topic read dev/#")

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
		return client.ExpectText(<-got, "dev/pump/rpm")
	})
	admin.LoginSays(t, b, "permission clear-mqtt", 0)
	await(t, "the end of the connections", func() error {
		if pump.IsConnectionOpen() || panel.IsConnectionOpen() {
			return errors.New("a client without rights is connected")
		}
		return nil
	})
}
