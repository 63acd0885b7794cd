//go:build !quick

package server

import (
	"context"
	"errors"
	"testing"

	"github.com/IBM/sarama"
	kafkago "github.com/segmentio/kafka-go"
	kafkagoscram "github.com/segmentio/kafka-go/sasl/scram"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func TestKafkaClientsLogInAndGetWhatTheirACLsAllow(t *testing.T) {
	t.Parallel()
	i := newIssuer(t)
	b := launch(t, Options{Config: configure(t, i.settings(settings{
		"kafka.anonymous": "none", "vhosts": "[/, shop]", "kafka.listen_tls": "SSL://127.0.0.1:0", "kafka.vhosts": "SSL=shop",
	}))})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	expect := func(what string, err, want error) {
		t.Helper()
		if !errors.Is(err, want) {
			t.Fatalf("%s: %v, want %v", what, err, want)
		}
	}
	if b.kafkaClient("kafka").Ping(ctx) == nil {
		t.Error("a client without a login is served")
	}
	admin := kadm.NewClient(b.kafkaClient("kafka", kgo.SASL(scram.Auth{User: "shop:guest", Pass: "guest"}.AsSha256Mechanism())))
	altered, err := admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: "ann", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "pw"}})
	expect("creating a user", errors.Join(err, altered.Error()), nil)
	if users, err := admin.DescribeUserSCRAMs(ctx); err != nil || len(users["ann"].CredInfos) != 1 {
		t.Errorf("the credentials are %v, %v", users, err)
	}
	_, err = admin.CreateTopics(ctx, 1, 1, nil, "orders", "wages")
	expect("creating topics", err, nil)
	acl := kadm.NewACLs().Allow("User:ann").AllowHosts("127.0.0.1").Topics("ord").ResourcePatternType(kadm.ACLPatternPrefixed).Operations(kadm.OpWrite)
	_, err = admin.CreateACLs(ctx, acl)
	expect("creating an ACL", err, nil)

	byCertificate := b.kafkaClient("kafka_tls", kgo.DialTLSConfig(i.presenting(i.IssueClient("ann", inAMonth()))))
	for _, cl := range []*kgo.Client{byCertificate, b.kafkaClient("kafka", kgo.SASL(plain.Auth{User: "shop:ann", Pass: "pw"}.AsMechanism()))} {
		expect("orders", cl.ProduceSync(ctx, &kgo.Record{Topic: "orders"}).FirstErr(), nil)
		expect("wages", cl.ProduceSync(ctx, &kgo.Record{Topic: "wages"}).FirstErr(), kerr.TopicAuthorizationFailed)
	}
	for password, want := range map[string]error{"pw": nil, "wrong": kafkago.SASLAuthenticationFailed} {
		mechanism, _ := kafkagoscram.Mechanism(kafkagoscram.SHA512, "shop:ann", password)
		conn, err := (&kafkago.Dialer{SASLMechanism: mechanism}).DialContext(ctx, "tcp", b.Addresses()["kafka"])
		if expect("kafka-go", err, want); err == nil {
			conn.Close()
		}
	}
	for _, handshake := range []int16{sarama.SASLHandshakeV0, sarama.SASLHandshakeV1} {
		c := sarama.NewConfig()
		c.ApiVersionsRequest = handshake != sarama.SASLHandshakeV0
		c.Net.SASL.Enable, c.Net.SASL.Version, c.Net.SASL.User, c.Net.SASL.Password = true, handshake, "shop:ann", "pw"
		cl, err := sarama.NewClient([]string{b.Addresses()["kafka"]}, c)
		expect("sarama", err, nil)
		if topics, _ := cl.Topics(); len(topics) != 1 {
			t.Errorf("sarama sees %v", topics)
		}
		cl.Close()
	}

	matching := kadm.NewACLs().Allow().AllowHosts().Topics("orders").ResourcePatternType(kadm.ACLPatternMatch).Operations(kadm.OpAny)
	if got, err := admin.DescribeACLs(ctx, matching); err != nil || len(got[0].Described) != 1 || got[0].Described[0].Name != "ord" {
		t.Errorf("described %+v, %v", got, err)
	}
	if got, err := admin.DeleteACLs(ctx, matching); err != nil || len(got[0].Deleted) != 1 {
		t.Errorf("deleted %+v, %v", got, err)
	}
	b.awaitLogged(`closed the connection of "ann"`)
}
