package e2e

import (
	"bytes"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

func TestWebSocketServesListedPagesWithoutTheTCPListener(t *testing.T) {
	t.Parallel()
	address, err := harness.FreeAddress()
	must(t, err)
	b := harness.Start(t, harness.Options{Alone: true, Args: []string{
		"--mqtt", "", "--websocket", address, "--set", "websocket.origins=https://app.example",
	}})
	await := func(token paho.Token) error {
		if !token.WaitTimeout(client.MQTTPatience) {
			return errors.New("the broker did not answer")
		}
		return token.Error()
	}
	page := func(origin string) paho.Client {
		return paho.NewClient(paho.NewClientOptions().AddBroker("ws://" + address + "/mqtt").
			SetHTTPHeaders(http.Header{"Origin": {origin}}).SetAutoReconnect(false))
	}
	if err := await(page("https://other.example").Connect()); err == nil || !strings.Contains(b.Log(), "other.example") {
		t.Errorf("a foreign page got %v; want a refusal that the log explains", err)
	}

	c, sent, got := page("https://app.example"), bytes.Repeat([]byte("0123456"), 100_000), make(chan []byte, 1)
	must(t, await(c.Connect()))
	must(t, await(c.Subscribe("pages/#", 2, func(_ paho.Client, m paho.Message) { got <- m.Payload() })))
	must(t, await(c.Publish("pages/1", 2, false, sent)))
	select {
	case payload := <-got:
		if !bytes.Equal(payload, sent) {
			t.Errorf("the payload changed, from %d bytes to %d", len(sent), len(payload))
		}
	case <-time.After(client.MQTTPatience):
		t.Error("the message did not come")
	}
	must(t, b.Stop()) // The client is still connected.
}
