package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	mqtt "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// This file says whether a suite can run against a broker that is given by its addresses.

// service is one of a broker's listeners, and the flag that gives its address.
type service string

const (
	amqpService       service = "amqp"
	kafkaService      service = "kafka"
	mqttService       service = "mqtt"
	managementService service = "management"
)

var services = []service{amqpService, kafkaService, mqttService, managementService}

const passwordEnv = "SUITES_PASSWORD"

// logins says as whom a suite can log in.
type logins int

const (
	anyUser logins = iota
	onlyGuest
	nobody
)

func checkAddress(address string) error {
	host, port, err := net.SplitHostPort(address)
	if _, portErr := strconv.ParseUint(port, 10, 16); err != nil || portErr != nil || host == "" {
		return errors.New("it is not HOST:PORT")
	}
	return nil
}

func (o options) isGiven() bool { return len(o.Given) > 0 }

func (o options) givenAt(s service) target {
	return target{name: o.Given[s], address: o.Given[s], user: o.User, password: o.Password}
}

// blocker returns why a suite cannot run with these options, or "".
func (o options) obstacle(s suite) string {
	if o.isGiven() {
		if !s.isPublic() {
			return "it runs only against a broker that this command starts"
		}
		for _, needed := range s.services() {
			if o.Given[needed] == "" {
				return "it needs -" + string(needed)
			}
		}
	}
	switch {
	case o.isGiven() && s.whyOwnBroker != "":
		return s.whyOwnBroker
	case o.User != "" && s.logins == nobody:
		return "it cannot log in"
	case o.User != "" && s.logins == onlyGuest && (o.User != "guest" || o.Password != "guest"):
		return "it logs in only as guest, with the password guest"
	case s.python != nil && s.python.repository != "" && o.Checkout == "":
		return fmt.Sprintf("no registry has its tests; give -checkout a clone of %s at v%s", s.python.repository, s.version)
	}
	return ""
}

const probeLimit = 20 * time.Second

// probe logs in once at each address of a suite, so that a wrong address or password is one error
// and not a failure of every test.
func (o options) probe(ctx context.Context, s suite) error {
	ctx, cancel := context.WithTimeout(ctx, probeLimit)
	defer cancel()
	for _, needed := range s.services() {
		at := o.givenAt(needed)
		var err error
		switch {
		case needed == managementService:
			err = at.probeManagement(ctx)
		case needed == kafkaService:
			err = at.probeKafka(ctx)
		case needed == mqttService:
			err = at.probeMQTT()
		case s.protocol == amqpOne:
			err = closeIfOpen(amqp10.Dial(ctx, at.amqpURL(), nil))
		default:
			err = closeIfOpen(amqp.DialConfig(at.amqpURL(), amqp.Config{Dial: amqp.DefaultDial(probeLimit)}))
		}
		if err != nil {
			return fmt.Errorf("-%s %s: %w", needed, at.address, err)
		}
	}
	return nil
}

func closeIfOpen(c interface{ Close() error }, err error) error {
	if err != nil {
		return err
	}
	return c.Close()
}

func (t target) probeManagement(ctx context.Context) error {
	whoami := url.URL{Scheme: "http", User: t.login(), Host: t.address, Path: "/api/whoami"}
	return callAPI(ctx, http.MethodGet, whoami.String(), "")
}

func (t target) probeKafka(ctx context.Context) error {
	settings := []kgo.Opt{kgo.SeedBrokers(t.address)}
	if t.user != "" {
		settings = append(settings, kgo.SASL(scram.Auth{User: t.user, Pass: t.password}.AsSha256Mechanism()))
	}
	c, err := kgo.NewClient(settings...)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.Ping(ctx)
}

// probeMQTT speaks MQTT 3.1.1 for the suites of both versions.
func (t target) probeMQTT() error {
	c := mqtt.NewClient(mqtt.NewClientOptions().AddBroker("tcp://" + t.address).SetProtocolVersion(4).
		SetConnectTimeout(probeLimit).SetUsername(t.user).SetPassword(t.password))
	connected := c.Connect()
	<-connected.Done()
	if connected.Error() == nil {
		c.Disconnect(1000)
	}
	return connected.Error()
}
