package client

import (
	"errors"
	"net/http"
	"testing"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/paho"
	paho3 "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// LogInEverywhere returns the result of a login by each protocol. The broker must serve STOMP.
func LogInEverywhere(t *testing.T, b *harness.Broker, user, password string) map[string]error {
	errs := map[string]error{}
	conn, err := amqp.DialConfig("amqp://"+b.AMQP, amqp.Config{SASL: []amqp.Authentication{&amqp.PlainAuth{Username: user, Password: password}}})
	errs["AMQP"] = err
	if err == nil {
		conn.Close()
	}
	conn10, _, err := DialAMQP10(t, "amqp://"+b.AMQP, &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain(user, password)})
	errs["AMQP 1.0"] = err
	if err == nil {
		conn10.Close()
	}
	stomp, err := ConnectSTOMP(b.STOMP, "login:"+user, "passcode:"+password)
	errs["STOMP"] = err
	if err == nil {
		stomp.Disconnect()
	}

	kafka, err := NewKafka(b, kgo.SASL(plain.Auth{User: user, Pass: password}.AsMechanism()))
	Must(t, err)
	defer kafka.Close()
	_, errs["Kafka"] = kafka.SeedBrokers()[0].Request(t.Context(), kmsg.NewPtrMetadataRequest())

	device := paho3.NewClient(paho3.NewClientOptions().AddBroker(b.MQTT).SetProtocolVersion(4).SetAutoReconnect(false).SetUsername(user).SetPassword(password))
	defer device.Disconnect(0)
	connected := device.Connect()
	connected.Wait()
	errs["MQTT"] = connected.Error()

	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+b.HTTP+"/api/queues", nil)
	Must(t, err)
	req.SetBasicAuth(user, password)
	res, err := http.DefaultClient.Do(req)
	Must(t, err)
	defer res.Body.Close()
	errs["HTTP"] = nil
	if res.StatusCode != http.StatusOK {
		errs["HTTP"] = errors.New(res.Status)
	}
	return errs
}

// ConnectDevice opens a persistent MQTT session with the password "sesame", and subscribes.
func ConnectDevice(t *testing.T, b *harness.Broker, user, clientID string, filters ...string) *Paho {
	t.Helper()
	c := ConnectPaho(t, b, &paho.Connect{
		ClientID: clientID, Username: user, UsernameFlag: true, Password: []byte("sesame"), PasswordFlag: true,
		Properties: &paho.ConnectProperties{SessionExpiryInterval: new(uint32(86400))},
	})
	for _, filter := range filters {
		_, err := c.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: filter, QoS: 1}}})
		Must(t, err)
	}
	return c
}

// ExpectTopic compares the topic of the next message.
func (c *Paho) ExpectTopic(want string) {
	c.t.Helper()
	ExpectFields(c.t, want, Arrival(c.t, c.Messages).Topic)
}
