package main

import (
	"context"
	"crypto/rand"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// loginPrograms run against a broker of their own, which has TLS and admits nobody without a login.
// The addresses in their environment are those of its TLS listeners. They also get TLS_CA; the
// certificate TLS_CERT, TLS_KEY and the PASSWORD of the user alice; a TOKEN, and the issuer's
// TOKEN_URL.
var loginPrograms = []program{
	{name: "logins: java", argv: []string{bash, "e2e/clients/spring/run.sh", "e2e/clients/spring/Logins.java"}},
	{name: "logins: pika, confluent-kafka, paho", argv: []string{python, "e2e/clients/python/logins.py"}},
	{name: "logins: kafkajs", argv: []string{node, "e2e/clients/node/logins.js"}},
	{name: "logins: mosquitto's tools", argv: []string{bash, "e2e/clients/tools/logins.sh"}},
}

func (s *suite) runLogins(ctx context.Context) error {
	chosen := slices.DeleteFunc(slices.Clone(loginPrograms), func(p program) bool { return !strings.Contains(p.name, s.options.only) })
	if len(chosen) == 0 {
		return nil
	}
	issuer, password := harness.LaunchIssuer(), "p"+rand.Text()
	defer issuer.Close()
	b, err := harness.Launch(harness.Options{TLS: true, Env: append(issuer.Env(),
		"POLYLOG_USERS=[{name: alice, password: "+password+"}]", "POLYLOG_KAFKA_ANONYMOUS=none", "POLYLOG_MQTT_ANONYMOUS=none")})
	if err != nil {
		return err
	}
	defer s.endBroker(b)
	cert, key, err := b.TLS.ClientFiles("alice")
	if err != nil {
		return err
	}
	for _, p := range chosen {
		s.runProgram(ctx, p, "AMQP_ADDRESS="+b.TLS.AMQP, "KAFKA_ADDRESS="+b.TLS.Kafka, "MQTT_ADDRESS="+b.TLS.MQTT, "MQTT_WS_ADDRESS="+b.TLS.WebSocket,
			"TLS_CA="+b.TLS.CA, "TLS_CERT="+cert, "TLS_KEY="+key, "PASSWORD="+password,
			"TOKEN="+issuer.Token("service", harness.AllScopes, time.Hour), "TOKEN_URL="+issuer.URL+"/token")
	}
	return nil
}
