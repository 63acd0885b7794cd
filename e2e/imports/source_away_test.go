package imports_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// These tests import over TLS from the real brokers, and kill each in the middle of it.

// sourceCertificates returns a new authority, and the flags with which an import shows a
// certificate of it.
func sourceCertificates(t *testing.T) (c *harness.TLS, flags string) {
	dir := t.TempDir()
	c = &harness.TLS{Dir: dir, CA: filepath.Join(dir, "ca.pem")}
	must(t, c.Issue())
	cert, key, err := c.ClientFiles("mover")
	must(t, err)
	return c, fmt.Sprintf(" -source-ca %s -source-cert %s -source-key %s", c.CA, cert, key)
}

// killSourceMidway starts an import, and kills its source as soon as the node has something.
func killSourceMidway(t *testing.T, b *harness.Broker, source *harness.Peer, line string, hasBegun func() bool) *importRun {
	run := startImport(t, b, line+" -patience 2s")
	for !hasBegun() {
		if len(run.status) > 0 {
			t.Fatalf("the import has ended:\n%s", &run.out)
		}
	}
	must(t, errors.Join(b.Pause(), source.Kill(), b.Resume()))
	return run
}

func TestRealKafkaMovesInOverTLSAfterItWasAway(t *testing.T) {
	certs, secure := sourceCertificates(t)
	key, keyErr := os.ReadFile(filepath.Join(certs.Dir, "server.key"))
	cert, certErr := os.ReadFile(filepath.Join(certs.Dir, "server.pem"))
	must(t, errors.Join(keyErr, certErr))
	const module = "listener.name.ssl.%s.sasl.jaas.config=org.apache.kafka.common.security.%sLoginModule required %s;"
	peer, b := startPeer(t, harness.LaunchKafka,
		"ssl.keystore.type=PEM", "ssl.keystore.location="+fileWith(t, string(key)+string(cert)),
		"ssl.truststore.type=PEM", "ssl.truststore.location="+certs.CA, "listener.name.ssl.ssl.client.auth=required",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SASL_SSL",
		"listener.name.ssl.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
		fmt.Sprintf(module, "oauthbearer", "oauthbearer.OAuthBearer", `unsecuredLoginStringClaim_sub="kafka"`), "delegation.token.secret.key=unused",
		fmt.Sprintf(module, "plain", "plain.Plain", `user_mover="`+sourcePassword+`"`),
		fmt.Sprintf(module, "scram-sha-256", "scram.Scram", ""), fmt.Sprintf(module, "scram-sha-512", "scram.Scram", ""),
	), harness.Start(t, harness.Options{Alone: true})
	there, here := newKafkaBroker(t, peer.Address), newKafkaBroker(t, b.Kafka)
	for _, mechanism := range []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512} {
		altered, err := there.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "mover", Mechanism: mechanism, Iterations: 4096, Password: sourcePassword}})
		must(t, errors.Join(err, altered.Error()))
	}
	const n = 2000
	there.create("orders", 1)
	writer, records := there.client(kgo.ProducerBatchCompression(kgo.NoCompression())), importedRecords("orders", 0, n)
	for _, r := range records {
		r.Value = append(r.Value, strings.Repeat("x", 25_000)...)
	}
	client.Produce(t, writer, records...)

	address, login := "kafka ssl://"+peer.TLSAddress, " -source-user mover -source-password-file "
	line := address + secure + login + fileWith(t, sourcePassword)
	importSays(t, b, address+login+fileWith(t, sourcePassword), 1, "unknown authority")
	importSays(t, b, address+secure+login+fileWith(t, "wrong"), 1, "SASL_AUTHENTICATION_FAILED")
	importSays(t, b, address+login+fileWith(t, sourcePassword)+" -follow", 1, "unknown authority")
	importSays(t, b, address+secure+login+fileWith(t, "wrong")+" -follow", 1, "SASL_AUTHENTICATION_FAILED")
	importSays(t, b, address+secure, 1, "the -source flags")
	importSays(t, b, "kafka "+peer.TLSAddress, 1, "ssl://")
	for _, mechanism := range []string{"PLAIN", "SCRAM-SHA-256"} {
		importSays(t, b, line+" -dry-run -source-sasl "+mechanism, 0, "orders 1 2,000 created",
			"listener SSL has TLS", "listener SSL takes tokens by OAUTHBEARER", "delegation tokens")
	}

	killSourceMidway(t, b, peer, line, func() bool {
		_, text := admin.Get(&harness.Broker{HTTP: "guest:guest@" + b.HTTP}, "/api/polylog/imports/%2F")
		return strings.Contains(text, "orders") && !strings.Contains(text, `"records":0`)
	}).ends(t, 1, "at the source", "run the same command again", "orders 1 2,000")
	must(t, peer.Begin())
	must(t, harness.Await(4*patience, "Kafka", func() error { return there.client().Ping(t.Context()) }))
	importSays(t, b, line+" -finish", 0, "orders 1 2,000 2,000", "2,000 finished")
	there.wantSame(here, "orders", n)
	must(t, b.Stop())
	admin.CheckLog(t, b)
}

func TestRealRabbitMQMovesInOverTLSAfterItWasAway(t *testing.T) {
	certs, secure := sourceCertificates(t)
	amqps, amqpsErr := harness.FreeAddress()
	https, httpsErr := harness.FreePort()
	must(t, errors.Join(amqpsErr, httpsErr))
	config := []string{
		"listeners.ssl.default = " + amqps, "ssl_options.verify = verify_peer", "ssl_options.fail_if_no_peer_cert = true",
		"management.ssl.ip = 127.0.0.1", fmt.Sprint("management.ssl.port = ", https),
	}
	for _, listener := range []string{"ssl_options.", "management.ssl."} {
		config = append(config, listener+"cacertfile = "+certs.CA,
			listener+"certfile = "+filepath.Join(certs.Dir, "server.pem"), listener+"keyfile = "+filepath.Join(certs.Dir, "server.key"))
	}
	there, peer := startSourceRabbitMQ(t, config...)
	b := harness.Start(t, harness.Options{Alone: true})
	const n = 50_000
	must(t, publishNumbered(there.furnish(map[string]amqp.Table{"jobs": nil}), "jobs", 0, n))

	address := fmt.Sprintf("rabbitmq https://mover:%s@127.0.0.1:%d", sourcePassword, https)
	importSays(t, b, address, 1, "unknown authority")
	importSays(t, b, address+" -source-ca "+certs.CA, 1, amqps, "certificate required")
	importSays(t, b, address+secure+" -amqp "+b.AMQP, 1, "is not the broker of")
	killSourceMidway(t, b, peer, address+secure, func() bool {
		status, text := admin.Get(&harness.Broker{HTTP: "guest:guest@" + b.HTTP}, "/api/queues/shop/jobs?columns=messages")
		return status == 200 && !strings.Contains(text, ":0")
	}).ends(t, 1, "'jobs' in vhost 'shop'", "run the same command again", "shop jobs 50,000 ?")
	must(t, peer.Begin())
	there.put("vhosts/shop", "{}") // waits for the source
	await(t, "the source's HTTPS port", func() error {
		conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", https))
		if err == nil {
			conn.Close() // nothing was sent
		}
		return err
	})
	last := startImport(t, b, address+secure+" -finish")
	last.ends(t, 0)
	t.Logf("%d repeats\n%s", wantAllInOrder(t, b, n), &last.out)
}

// wantAllInOrder takes the messages of the queue jobs, and returns how many have come twice.
func wantAllInOrder(t *testing.T, b *harness.Broker, written int) (repeats int) {
	ch := rabbitSide{t, b.AMQP, b.HTTP}.channel()
	waiting, due := client.Ready(t, ch, "jobs"), 0
	deliveries, err := ch.Consume("jobs", "", true, false, false, false, nil)
	must(t, err)
	for range waiting {
		if n, _ := strconv.Atoi(string(client.Next(t, deliveries).Body)); n > due {
			t.Fatalf("message %d came before message %d", n, due)
		} else if n == due {
			due++
		}
	}
	if due != written {
		t.Errorf("%d of %d messages have come", due, written)
	}
	return waiting - due
}

// The source is another Polylog, behind a relay that ends its connections after 100 kB.
func TestImportFromMosquittoFailsWhenTheSourceGoesAway(t *testing.T) {
	t.Parallel()
	source, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{})
	there := client.DialPaho(t, source, "nothing")
	for i := range 20 {
		there.Send(&paho.Publish{Topic: fmt.Sprint("fleet/", i), Payload: make([]byte, 10_000), QoS: 1, Retain: true})
	}
	relay, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer relay.Close()
	go func() {
		for client, err := relay.Accept(); err == nil; client, err = relay.Accept() {
			go func() {
				defer client.Close()
				if server, err := net.Dial("tcp", source.MQTT); err == nil {
					defer server.Close()
					go io.Copy(server, client) // the import reports it
					io.CopyN(client, server, 100_000)
				}
			}()
		}
	}()
	passwords := " -passwords " + fileWith(t, client.MosquittoPasswords)
	importSays(t, b, "mosquitto "+relay.Addr().String()+passwords, 1, "reading from "+relay.Addr().String(), "the same command starts again")
	importSays(t, b, "mosquitto "+source.MQTT+passwords, 0, "retained messages 20 20 users 2 2")
}
