package e2e

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gobwas/ws"
	"github.com/gobwas/ws/wsutil"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func startSTOMP(t *testing.T, settings ...string) *harness.Broker {
	o := harness.Options{STOMP: true}
	for _, s := range settings {
		o.Args = append(o.Args, "--set", s)
	}
	return harness.Start(t, o)
}

// wantERROR demands an ERROR with some words, after which the broker closes the connection.
func wantERROR(t *testing.T, c *client.STOMP, err error, words ...string) client.Frame {
	t.Helper()
	f, ok := errors.AsType[client.Frame](err)
	if !ok || f.Command != "ERROR" {
		t.Fatalf("got %v, want an ERROR with %q", err, words)
	}
	must(t, client.ExpectText(f.Headers["message"]+": "+f.Body, words...))
	if c != nil {
		if next, err := c.Next(); err != io.EOF {
			t.Errorf("after the ERROR came %v, %v", next, err)
		}
	}
	return f
}

// skipMessages returns the error that follows a connection's messages.
func skipMessages(c *client.STOMP) (err error) {
	for err == nil {
		_, err = c.Next()
	}
	return err
}

func TestSTOMPTellsBadInputItsCauseAndHarmsNobodyElse(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := startSTOMP(t, "amqp.message_max=1KiB")
	bystander := client.DialSTOMP(t, b.STOMP)
	must(t, bystander.Subscribe("0", "/topic/calm"))
	for _, c := range [][2]string{
		{"HELLO\nreceipt:r\n\n\x00", "Bad command"},
		{strings.Repeat("A", 80<<10), "must not exceed 73728 bytes"},
		{"CONNECT\nreceipt:r\n\n\x00", "connected already"},
		{"SEND\nreceipt:r\n\n\x00", "Missing destination"},
		{"SEND\nreceipt:r\ndestination:/nowhere/a\n\n\x00", "Unknown destination"},
		{"SEND\nreceipt:r\ndestination:/temp-queue/a\n\n\x00", "Invalid destination"},
		{"SEND\nreceipt:r\ndestination:/exchange//a\n\n\x00", "has no name"},
		{"SEND\nreceipt:r\ndestination:/topic/" + strings.Repeat("a", 256) + "\n\n\x00", "more than 255 bytes"},
		{"SEND\nreceipt:r\ndestination:/exchange/none/a\n\n\x00", "no exchange 'none'"},
		{"SEND\nreceipt:r\ndestination:amq.mine\n\n\x00", "reserved"},
		{"SEND\nreceipt:r\ndestination:q\npriority:256\n\n\x00", "from 0 to 255"},
		{"SEND\nreceipt:r\ndestination:q\nexpiration:soon\n\n\x00", "invalid expiration"},
		{"SEND\nreceipt:r\ndestination:q\nuser-id:other\n\n\x00", "user_id"},
		{"SEND\nreceipt:r\ndestination:q\ntransaction:t\n\n\x00", "Invalid transaction"},
		{"SEND\nreceipt:r\ndestination:q\ncontent-length:1025\n\n", "larger than"},
		{"SEND\nreceipt:r\ndestination:q\n\n" + strings.Repeat("a", 1025), "more than 1024 bytes"},
		{"SEND\na:" + strings.Repeat("a", 80<<10), "must not exceed 73728 bytes"},
		{"SUBSCRIBE\nreceipt:r\nid:1\ndestination:/amq/queue/none\n\n\x00", "no queue 'none'"},
		{"SUBSCRIBE\nreceipt:r\nid:1\ndestination:q\nack:never\n\n\x00", "client-individual"},
		{"SUBSCRIBE\nreceipt:r\nid:1\ndestination:q\nx-stream-offset:first\n\n\x00", "is a queue"},
		{"SUBSCRIBE\nreceipt:r\nid:1\ndestination:q\nselector:a = 'b'\n\n\x00", "needs a subscription"},
		{"SUBSCRIBE\nreceipt:r\nid:1\ndestination:/topic/a\nselector:a =\n\n\x00", "selector"},
		{"SUBSCRIBE\nreceipt:r\ndestination:/topic/a\ndurable:true\n\n\x00", "'id' is required"},
		{"SUBSCRIBE\nreceipt:r\nid:1\ndestination:/exchange/none\ndurable:true\n\n\x00", "no exchange 'none'"},
		{"SUBSCRIBE\nid:1\ndestination:/topic/a\n\n\x00SUBSCRIBE\nreceipt:r\nid:1\ndestination:/topic/b\n\n\x00", "already exists"},
		{"UNSUBSCRIBE\nreceipt:r\nid:1\ndurable:true\n\n\x00", "No subscription"},
		{"BEGIN\ntransaction:t\n\n\x00ACK\nreceipt:r\nid:1\ntransaction:t\n\n\x00", "does not match a message"},
	} {
		bad := client.DialSTOMP(t, b.STOMP)
		_, err := io.WriteString(bad.Conn, c[0])
		must(t, err)
		if f := wantERROR(t, nil, skipMessages(bad), c[1]); strings.Contains(c[0], "receipt:r") && f.Headers["receipt-id"] != "r" {
			t.Errorf("the ERROR for %.80q does not name its receipt: %v", c[0], f)
		}
		staysOpen := slices.Contains([]string{
			"Missing destination", "Unknown destination", "Invalid destination", "has no name", "more than 255 bytes", "from 0 to 255",
			"Invalid transaction", "client-individual", "'id' is required", "No subscription", "does not match a message", "Bad command",
		}, c[1])
		if staysOpen {
			must(t, bad.Disconnect())
		} else if next, err := bad.Next(); err != io.EOF {
			t.Errorf("after the ERROR for %.80q came %v, %v", c[0], next, err)
		}
		bad.Conn.Close()
	}
	for header, cause := range map[string]string{
		"accept-version:2.0": "Supported versions", "heart-beat:often": "two numbers", "host:other": "'other' access denied", "login:nobody": "Access refused",
	} {
		_, err := client.ConnectSTOMP(b.STOMP, header)
		wantERROR(t, nil, err, cause)
	}
	must(t, bystander.Send("/topic/calm", "still here"))
	bystander.Expect(t, "still here")
	must(t, bystander.Disconnect())
	awaitNoQueues(t, b)
}

// awaitNoQueues waits until the broker has no queue, no feed and no binding.
func awaitNoQueues(t *testing.T, b *harness.Broker) {
	t.Helper()
	for _, path := range []string{"queues", "bindings"} {
		await(t, "the end of all "+path, func() error {
			if all := strings.TrimSpace(admin.CallAPI(t, b.HTTP, "GET "+path, "")); all != "[]" {
				return fmt.Errorf("%.500s", all)
			}
			return nil
		})
	}
}

func TestSTOMPSettlesAsItsModeSays(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := startSTOMP(t)
	c, got := client.DialSTOMP(t, b.STOMP), map[string]string{}
	for _, s := range [][2]string{{"single", "client-individual"}, {"upto", "client"}} {
		must(t, c.Subscribe(s[0], s[0], "ack:"+s[1], "x-dead-letter-exchange:amq.fanout"))
		for _, body := range []string{"a", "b", "c", "d"} {
			must(t, c.Send(s[0], body))
			got[s[0]+body] = "id:" + c.Expect(t, body, "subscription:"+s[0], "redelivered:false").Headers["ack"]
		}
	}
	must(t, c.Subscribe("dead", "/exchange/amq.fanout"))
	must(t, c.Call("ACK", "", got["uptob"]))
	must(t, c.Call("ACK", "", got["uptoa"])) // it is settled already
	must(t, c.Call("NACK", "", got["singlec"]))
	c.Expect(t, "c", "redelivered:true")
	must(t, c.Call("NACK", "", got["singled"], "requeue:false"))
	c.Expect(t, "d", "subscription:dead", "x-first-death-reason:rejected")
	must(t, c.Call("UNSUBSCRIBE", "", "id:single"))
	must(t, c.Call("UNSUBSCRIBE", "", "id:unknown"))
	must(t, c.Call("ACK", "", got["singleb"]))
	must(t, c.Disconnect())

	again := client.DialSTOMP(t, b.STOMP)
	must(t, again.Subscribe("upto", "/amq/queue/upto", "ack:client", "prefetch-count:1"))
	f := again.Expect(t, "c", "redelivered:true")
	wantERROR(t, nil, again.Call("ACK", "", got["singlea"]), "does not match a message") // the same numbers, of another session
	must(t, again.Subscribe("single", "/amq/queue/single"))
	again.Expect(t, "a", "subscription:single")
	again.Expect(t, "c", "subscription:single")
	must(t, again.Call("ACK", "", "id:"+f.Headers["ack"]))
	again.Expect(t, "d", "subscription:upto")
}

func TestSTOMPReceiptsAndCommitsSurviveAPowerLoss(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	b := startSTOMP(t)
	for i, last := range []func(*client.STOMP) error{
		func(c *client.STOMP) error { return c.Send("/topic/nobody", "unroutable") },
		func(c *client.STOMP) error { return c.Call("BEGIN", "", "transaction:t") },
		func(c *client.STOMP) error { return c.Subscribe("1", "/topic/any") },
		(*client.STOMP).Disconnect,
	} {
		c, in, out := client.DialSTOMP(t, b.STOMP), fmt.Sprint("in", i), fmt.Sprint("out", i)
		must(t, errors.Join(c.Send(out, "first"), c.Send(in, "a"), c.Send(in, "b"), c.Send(in, "c"), c.Subscribe("0", in, "ack:client-individual")))
		ack := func(body string, headers ...string) error {
			return c.Write("ACK", "", append(headers, "id:"+c.Expect(t, body).Headers["ack"])...)
		}
		for _, end := range [][2]string{{"a", "ABORT"}, {"b", "COMMIT"}} {
			tx := "transaction:" + end[0]
			must(t, errors.Join(c.Write("BEGIN", "", tx), ack(end[0], tx), c.Write("SEND", end[0], "destination:"+out, tx), c.Write(end[1], "", tx)))
		}
		must(t, errors.Join(ack("c"), c.Write("SEND", "last", "destination:"+out), last(c)))
		must(t, errors.Join(b.CutPower(), b.Start()))
		conn := client.DialAMQP(t, b)
		client.ExpectConsumed(t, conn, in, []string{"a"})
		client.ExpectConsumed(t, conn, out, []string{"first", "b", "last"})
	}
}

func TestSTOMPReceiptsKeepTheirOrderAndEndAtARefusal(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := startSTOMP(t)
	ch, c := client.OpenChannel(t, client.DialAMQP(t, b)), client.DialSTOMP(t, b.STOMP)
	client.Declare(t, ch, "small", amqp.Table{"x-max-length": 2, "x-overflow": "reject-publish"})
	frames := []string{"SEND", "BEGIN", "SEND", "ABORT", "SEND", "BEGIN"}
	var all strings.Builder
	for i, command := range frames {
		transaction := "transaction:t\n"
		if command == "SEND" {
			transaction = ""
		}
		fmt.Fprintf(&all, "%s\ndestination:small\n%sreceipt:%d\n\n\x00", command, transaction, i)
	}
	_, err := io.WriteString(c.Conn, all.String())
	must(t, err)
	for i := range 4 {
		if f, err := c.Next(); err != nil || f.Headers["receipt-id"] != fmt.Sprint(i) {
			t.Fatalf("got %v, %v; want the receipt %d", f, err, i)
		}
	}
	_, err = c.Next()
	if f := wantERROR(t, c, err, "small"); f.Headers["receipt-id"] != "4" {
		t.Errorf("the ERROR names another frame: %v", f)
	}

	for _, next := range []string{"SEND", "SUBSCRIBE", "DISCONNECT"} {
		c = client.DialSTOMP(t, b.STOMP)
		must(t, c.Write("SEND", next, "destination:small"))
		wantERROR(t, c, c.Call(next, "", "destination:other"), "an earlier message", "small")
	}
	client.ExpectConsumed(t, client.DialAMQP(t, b), "__undelivered", []string{"SEND", "SUBSCRIBE", "DISCONNECT"})
}

func TestSTOMPDurableSubscriptionHasRabbitMQsQueue(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := startSTOMP(t)
	subscribe := func(selector string) *client.STOMP {
		c := client.DialSTOMP(t, b.STOMP)
		must(t, c.Subscribe("s1", "/topic/news", "durable:true", "auto-delete:false", "selector:"+selector))
		return c
	}
	must(t, subscribe("").Disconnect())
	must(t, client.DialSTOMP(t, b.STOMP).Send("/topic/news", "while away"))
	must(t, b.Restart())
	client.AwaitReady(t, client.OpenChannel(t, client.DialAMQP(t, b)), "stomp-subscription-j2gi8z2ZfJWtaEQ2jZ1ZuA", 1)
	c := subscribe("kind = 'new'")
	c.Expect(t, "while away", "destination:/topic/news")
	must(t, errors.Join(c.Send("/topic/news", "left out"), c.Send("/topic/news", "selected", "kind:new")))
	c.Expect(t, "selected")
	must(t, c.Call("UNSUBSCRIBE", "", "id:s1", "durable:true"))
	awaitNoQueues(t, b)
}

func TestSTOMPHeartbeatsGoBothWays(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	c := client.DialSTOMP(t, startSTOMP(t).STOMP, "heart-beat:10,4000")
	if got := c.Connected.Headers["heart-beat"]; got != "4000,1000" {
		t.Errorf("the broker agrees to %s", got)
	}
	for _, part := range strings.SplitAfter("\n\nSEND\ndestination:q\n\n\x00\n", "\n") { // any byte counts
		time.Sleep(2 * time.Second)
		_, err := io.WriteString(c.Conn, part)
		must(t, err)
	}
	began := time.Now()
	must(t, c.Conn.SetReadDeadline(began.Add(time.Minute)))
	beats, err := io.ReadAll(c.Conn)
	if took := time.Since(began); err != nil || strings.Trim(string(beats), "\n") != "" || len(beats) < 5 || took > 4*time.Second {
		t.Errorf("a silent client got %q, and was closed after %v: %v", beats, took, err)
	}
}

func TestVersion10NeedsNoHeartbeats(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	c := client.DialSTOMP(t, startSTOMP(t).STOMP, "accept-version:1.0", "heart-beat:1000,0")
	time.Sleep(10 * time.Second)
	must(t, c.Disconnect())
}

func TestSTOMPRightsAreThoseOfRabbitMQAndAreCheckedAgain(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := startSTOMP(t, "stomp.anonymous=none")
	_, err := client.ConnectSTOMP(b.STOMP)
	wantERROR(t, nil, err, "stomp.anonymous")
	admin.LoginSays(t, b, "user add web", 0)
	subscribe := func(configure, write, read, key string) (*client.STOMP, error) {
		admin.LoginSays(t, b, fmt.Sprintf("permission set web %s %s %s", configure, write, read), 0)
		admin.LoginSays(t, b, "permission set-topic web amq.topic ^none "+key, 0)
		c := client.DialSTOMP(t, b.STOMP, "login:web", "passcode:sesame")
		return c, c.Subscribe("0", "/topic/news")
	}
	const own, both = "^stomp-subscription-", "^stomp-subscription-|^amq.topic$"
	for _, lacking := range [][4]string{
		{"^none", own, both, "^news"}, {own, "^none", both, "^news"}, {own, own, own, "^news"}, {own, own, "^amq.topic$", "^news"}, {own, own, both, "^other"},
	} {
		c, err := subscribe(lacking[0], lacking[1], lacking[2], lacking[3])
		wantERROR(t, c, err, "access_refused")
	}
	awaitNoQueues(t, b)
	for _, revocation := range []string{"permission set-topic web amq.topic ^none ^other", "permission set web ^none ^none ^amq.topic$"} {
		c, err := subscribe(own, own, both, "^news")
		must(t, err)
		admin.AwaitAPI(t, b, "queues", "stomp-feed-")
		admin.LoginSays(t, b, revocation, 0)
		must(t, client.DialSTOMP(t, b.STOMP).Send("/topic/news", "secret"))
		_, err = c.Next()
		wantERROR(t, c, err, "access_refused")
	}
}

func TestSTOMPOverTLSAndWebSocket(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{STOMP: true, TLS: true, Args: []string{"--set", "websocket.origins=https://app.example"}})
	admin.LoginSays(t, b, "user add alice", 0)
	admin.LoginSays(t, b, "permission set alice .* .* .*", 0)
	secure, err := tls.Dial("tcp", b.TLS.STOMP, b.TLS.Config(t, "alice"))
	must(t, err)
	defer secure.Close()
	sender, err := client.OpenSTOMP(secure)
	must(t, err)

	open := func(url, origin string, subprotocols ...string) (net.Conn, string, error) {
		d := ws.Dialer{Protocols: subprotocols, TLSConfig: b.TLS.Config(t, ""), Header: ws.HandshakeHeaderHTTP(http.Header{"Origin": {origin}})}
		conn, _, agreed, err := d.Dial(t.Context(), url)
		return conn, agreed.Protocol, err
	}
	if _, _, err := open("ws://"+b.WebSTOMP+"/ws", "https://other.example"); err == nil {
		t.Error("a foreign page may connect")
	}
	for url, offer := range map[string][]string{"ws://" + b.WebSTOMP + "/ws": nil, "wss://" + b.TLS.WebSTOMP: {"v10.stomp", "v12.stomp", "v11.stomp"}} {
		page, agreed, err := open(url, "https://app.example", offer...)
		if err != nil || (agreed == "v12.stomp") != (offer != nil) {
			t.Fatalf("%s agrees to %q: %v", url, agreed, err)
		}
		must(t, page.SetDeadline(time.Now().Add(patience)))
		expect := func(kind ws.OpCode, command, body string) {
			t.Helper()
			got, op, err := wsutil.ReadServerData(page)
			if text := string(got); err != nil || op != kind || !strings.HasPrefix(text, command) || !strings.HasSuffix(text, "\n\n"+body+"\x00\n") {
				t.Fatalf("got %.200q of kind %d, %v; want one %s", got, op, err, command)
			}
		}
		must(t, wsutil.WriteClientText(page, []byte("CONNECT\naccept-version:1.1\nlogin:guest\npasscode:guest\n\n\x00SUBSCRIBE\nid:0\ndestina")))
		must(t, wsutil.WriteClientBinary(page, []byte("tion:/topic/a/b\nreceipt:1\n\n\x00")))
		expect(ws.OpText, "CONNECTED", "")
		expect(ws.OpText, "RECEIPT", "")
		admin.AwaitAPI(t, b, "connections", `"Web STOMP 1.1"`, `"STOMP 1.2"`, `"alice"`)
		large := strings.Repeat("\u00e9", 300_000)
		for _, body := range []string{"text", "\xff\x00", large} {
			must(t, sender.Write("SEND", body, "destination:/topic/a%2Fb"))
		}
		expect(ws.OpText, "MESSAGE\nsubscription:0\ndestination:/topic/a/b\n", "text")
		expect(ws.OpBinary, "MESSAGE", "\xff\x00")
		expect(ws.OpText, "MESSAGE", large)
		page.Close()
	}
	must(t, b.Stop())
	wantERROR(t, nil, skipMessages(sender), "the broker is shutting down")
}

func TestBenchDrivesSTOMP(t *testing.T) {
	t.Parallel()
	b := startSTOMP(t)
	for _, kind := range []string{"-queues=2", "-broadcast"} { // it fails if a message is missing
		admin.Output(t, "bench", "stomp", "-url", "stomp://"+b.STOMP, "-producers=2", "-consumers=3", "-messages=500", kind)
	}
	awaitNoQueues(t, b)
}

func TestASendDeclaresTheQueueThatAnotherNodeHasJustDeleted(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	w := harness.StartCluster(t, harness.ClusterOptions{STOMP: true})
	for _, n := range w.Nodes {
		c := client.DialSTOMP(t, n.STOMP)
		for i := range 6 {
			ch := client.OpenChannel(t, client.DialAMQP(t, w.Nodes[i%3]))
			must(t, errors.Join(c.Call("BEGIN", "", "transaction:t"), c.Write("SEND", "m", "destination:q", "transaction:t"), c.Send("q", "old")))
			_, err := ch.QueueDelete("q", false, false, false)
			if must(t, err); i < 3 {
				must(t, errors.Join(c.Send("q", "m"), c.Call("ABORT", "", "transaction:t")))
			} else {
				must(t, c.Call("COMMIT", "", "transaction:t"))
			}
			client.AwaitReady(t, ch, "q", 1)
		}
	}
}

func TestNACKReachesTheDeliveryLimit(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := startSTOMP(t)
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, b)), "q", amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 1})
	c := client.DialSTOMP(t, b.STOMP)
	must(t, errors.Join(c.Send("q", "poison"), c.Send("q", "next"), c.Subscribe("0", "/amq/queue/q", "ack:client", "prefetch-count:1")))
	must(t, c.Write("NACK", "", "id:"+c.Expect(t, "poison").Headers["ack"]))
	must(t, c.Write("NACK", "", "id:"+c.Expect(t, "poison", "x-delivery-count:1").Headers["ack"]))
	c.Expect(t, "next")
}

func TestVersion11GetsNoEscapeThatItLacks(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := startSTOMP(t)
	old := client.DialSTOMP(t, b.STOMP, "accept-version:1.1")
	must(t, old.Subscribe("0", "q"))
	must(t, client.DialSTOMP(t, b.STOMP).Send("q", "m", "return:a\rb", "correlation-id:a\rb", "feed:a\nb"))
	if f := old.Expect(t, "m", "feed:a\nb"); strings.Contains(fmt.Sprint(f.Headers), "\r") {
		t.Errorf("a client of 1.1 got %q", f.Headers)
	}
}

func TestTheReceiptOfACommitCoversItsNACKs(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	b := startSTOMP(t)
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, b)), "q", amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 0})
	c := client.DialSTOMP(t, b.STOMP)
	must(t, errors.Join(c.Send("q", "poison"), c.Subscribe("0", "/amq/queue/q", "ack:client"), c.Call("BEGIN", "", "transaction:t")))
	must(t, errors.Join(c.Write("NACK", "", "id:"+c.Expect(t, "poison").Headers["ack"], "transaction:t"), c.Call("COMMIT", "", "transaction:t")))
	must(t, errors.Join(b.CutPower(), b.Start()))
	c = client.DialSTOMP(t, b.STOMP)
	must(t, errors.Join(c.Send("q", "next"), c.Subscribe("0", "/amq/queue/q")))
	c.Expect(t, "next")
}

func TestSTOMPWaitsForItsQuota(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	b := harness.Start(t, harness.Options{STOMP: true, Alone: true})
	c, body := client.DialSTOMP(t, b.STOMP), strings.Repeat("x", 10_000)
	for _, key := range []string{"producer_byte_rate", "consumer_byte_rate"} {
		setDefaultQuota(t, b, key, 10_000)
		began, isReading := time.Now(), key == "consumer_byte_rate"
		if isReading {
			must(t, c.Subscribe("0", "q"))
		}
		for range 30 {
			if isReading {
				c.Expect(t, body)
			} else {
				must(t, c.Send("q", body))
			}
		}
		if took := time.Since(began); took < 15*time.Second {
			t.Errorf("what the %s allows in 30 s took %v", key, took)
		}
	}
}

func TestSTOMPAcceptsAPasscodeThatOnlyLooksEscaped(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := startSTOMP(t)
	admin.CallAPI(t, b.HTTP, "PUT users/app", `{"password":"a\\nb","tags":""}`)
	admin.LoginSays(t, b, "permission set app .* .* .*", 0)
	must(t, client.DialSTOMP(t, b.STOMP, "login:app", `passcode:a\nb`).Disconnect())
}
