package server

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	paho "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/config"
)

const localHeader = "PROXY TCP4 127.0.0.1 127.0.0.1 40000 1\r\n"

// relay starts a proxy that sends a header before each client's bytes, and returns its address.
func relay(t *testing.T, to, header string) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	pass := func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("tcp", to)
		if err != nil {
			return
		}
		go func() {
			defer server.Close()
			_, _ = io.Copy(server, io.MultiReader(strings.NewReader(header), client))
		}()
		_, _ = io.Copy(client, server)
	}
	go func() {
		for client, err := ln.Accept(); err == nil; client, err = ln.Accept() {
			go pass(client)
		}
	}()
	return ln.Addr().String()
}

// loginAsLocal logs in as guest or anonymously, which only a client on this machine may.
func loginAsLocal(ctx context.Context, protocol, address string, secure *tls.Config) error {
	s := ""
	if secure != nil {
		s = "s"
	}
	switch protocol {
	case "amqp":
		conn, err := amqp.DialTLS("amqp"+s+"://guest:guest@"+address, secure)
		if err != nil {
			return err
		}
		return conn.Close()
	case "kafka":
		c, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.DialTLSConfig(secure), kgo.RequestRetries(0))
		if err != nil {
			return err
		}
		defer c.Close()
		_, err = kmsg.NewPtrMetadataRequest().RequestWith(ctx, c.SeedBrokers()[0])
		return err
	case "http":
		web := http.Client{Transport: &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}}
		res, err := web.Get("http" + s + "://guest:guest@" + address + "/api/whoami")
		if err != nil {
			return err
		}
		if res.Body.Close(); res.StatusCode != http.StatusOK {
			return fmt.Errorf("status %d", res.StatusCode)
		}
		return nil
	}
	scheme := map[string]string{"mqtt": "mqtt", "websocket": "ws"}[protocol] + s
	c := paho.NewClient(paho.NewClientOptions().AddBroker(scheme + "://" + address).SetTLSConfig(secure).SetProtocolVersion(4))
	defer c.Disconnect(0)
	token := c.Connect()
	token.Wait()
	return token.Error()
}

func TestEveryListenerTakesAClientsAddressFromItsProxy(t *testing.T) {
	t.Parallel()
	const (
		local  = localHeader
		remote = "\r\n\r\n\x00\r\nQUIT\n\x21\x11\x00\x0c\xc0\x00\x02\x07\x7f\x00\x00\x01\x9c\x40\x00\x01"
	)
	i := newIssuer(t)
	for from, admits := range map[string]map[string]bool{
		"10.0.0.1, 127.0.0.0/8": {local: true, remote: false, "PROXY UNKNOWN\r\n": false, "": false},
		"10.0.0.1":              {local: false, "": true},
	} {
		b := launch(t, Options{Config: configure(t, i.settings(settings{
			"proxy.from": from, "websocket.listen": "127.0.0.1:0", "kafka.anonymous": "local",
		}))})
		listeners := b.Addresses()
		if len(listeners) != 10 {
			t.Fatalf("the listeners are %v", listeners)
		}
		for name, address := range listeners {
			var secure *tls.Config
			protocol, hasTLS := strings.CutSuffix(name, tlsSuffix)
			if hasTLS {
				secure = i.trusting()
			}
			for header, want := range admits {
				if err := loginAsLocal(t.Context(), protocol, relay(t, address, header), secure.Clone()); (err == nil) != want {
					t.Errorf("with proxy.from %q, %s answers a login behind %q with %v", from, name, header, err)
				}
			}
		}
		if admits[local] {
			b.awaitLogged("does not begin with a PROXY protocol header")
		}
	}
}

func TestASilentProxyHoldsUpNeitherClientsNorTheStop(t *testing.T) {
	t.Parallel()
	b := launch(t, Options{Config: configure(t, settings{"proxy.from": "127.0.0.1", "shutdown.timeout": "5s"})})
	for _, protocol := range []string{"amqp", "http"} {
		address := b.Addresses()[protocol]
		silent, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer silent.Close()
		if err := loginAsLocal(t.Context(), protocol, relay(t, address, localHeader), nil); err != nil {
			t.Errorf("%s: %v", protocol, err)
		}
	}
	if err := b.end(); err != nil {
		t.Error(err)
	}
}

func TestAProxyIsAnAddressOrANetwork(t *testing.T) {
	for _, entry := range []string{"proxy.example.com", "10.0.0.1:80", "10.0.0.0/33", "*"} {
		_, err := config.Load("", nil, []config.Override{{Key: "proxy.from", Value: entry, From: "test"}})
		if err == nil || !strings.Contains(err.Error(), "is not an IP address or network") {
			t.Errorf("%s: %v", entry, err)
		}
	}
}

func TestHTTPProxyNamesItsClientAndServesTheWebUI(t *testing.T) {
	t.Parallel()
	i := newIssuer(t)
	b := launch(t, Options{Config: configure(t, i.settings(settings{
		"proxy.from": "127.0.0.1, 10.0.0.0/8",
		"users":      "[{name: guest, password: pw}, {name: ops, password: pw, tags: [administrator]}]",
	}))})
	web := http.Client{Transport: &http.Transport{TLSClientConfig: i.trusting(), DisableKeepAlives: true}}
	const from, page = "X-Forwarded-For=", " Origin=http://ui.example Polylog-Origin=http://ui.example"
	for n, row := range []struct {
		user, proxyHeader, headers string
		status                     int
		audited                    string
	}{
		{"ops", "", from + "junk,192.0.2.1 " + from + "192.0.2.7,10.0.0.9", 201, "192.0.2.7"},
		{"ops", "", from + "[2001:db8::1]:4000", 201, "2001:db8::1"},
		{"ops", "", from + "::1", 201, "0.0.0.0"},
		{"ops", localHeader, from + "192.0.2.7", 201, "127.0.0.1"},
		{"ops", "", "", 400, ""},
		{"ops", "", from + "192.0.2.7,junk", 400, ""},
		{"guest", "", from + "127.0.0.1", 401, ""},
		{"ops", "", from + "192.0.2.7" + page, 201, "192.0.2.7"},
		{"ops", "", from + "192.0.2.7 Origin=http://ui.example", 403, ""},
		{"ops", "", from + "192.0.2.7 Sec-Fetch-Site=same-site" + page, 403, ""},
		{"guest", localHeader, page, 403, ""},
	} {
		for scheme, listener := range map[string]string{"http": "http", "https": "http" + tlsSuffix} {
			vhost := fmt.Sprint(scheme, n)
			url := scheme + "://" + row.user + ":pw@" + relay(t, b.Addresses()[listener], row.proxyHeader) + "/api/vhosts/" + vhost
			req, _ := http.NewRequestWithContext(t.Context(), http.MethodPut, url, nil)
			for header := range strings.FieldsSeq(row.headers) {
				name, value, _ := strings.Cut(header, "=")
				req.Header.Add(name, value)
			}
			res, err := web.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			res.Body.Close()
			events := b.logs.FilterField(zap.String("object", vhost)).FilterField(zap.String("address", row.audited)).Len()
			if res.StatusCode != row.status || row.audited != "" && events == 0 {
				t.Errorf("%s %+v: status %d, and %d audit events with that address", scheme, row, res.StatusCode, events)
			}
		}
	}
}

func TestHTTPProxyNamesAWebSocketClient(t *testing.T) {
	t.Parallel()
	i := newIssuer(t)
	b := launch(t, Options{Config: configure(t, i.settings(settings{
		"proxy.from": "127.0.0.1", "websocket.listen": "127.0.0.1:0",
		"users": "[{name: guest, password: pw}, {name: app, password: pw}]",
	}))})
	for scheme, listener := range map[string]string{"ws": "websocket", "wss": "websocket" + tlsSuffix} {
		for _, row := range []struct {
			user, forwardedFor string
			isAdmitted         bool
		}{{"app", "192.0.2.7", true}, {"app", "", false}, {"guest", "127.0.0.1", false}, {"", "127.0.0.1", false}} {
			o := paho.NewClientOptions().AddBroker(scheme + "://" + b.Addresses()[listener]).SetTLSConfig(i.trusting()).SetProtocolVersion(4)
			c := paho.NewClient(o.SetUsername(row.user).SetPassword("pw").SetHTTPHeaders(http.Header{"X-Forwarded-For": {row.forwardedFor}}))
			token := c.Connect()
			if token.Wait(); (token.Error() == nil) != row.isAdmitted {
				t.Errorf("%s %+v: the login ends with %v", scheme, row, token.Error())
			} else if row.isAdmitted {
				res, err := http.Get("http://guest:pw@" + relay(t, b.Addresses()["http"], localHeader) + "/api/connections")
				if err != nil {
					t.Fatal(err)
				}
				text, _ := io.ReadAll(res.Body)
				if res.Body.Close(); !strings.Contains(string(text), `"peer_host":"192.0.2.7"`) {
					t.Errorf("%s: the connections are %s", scheme, text)
				}
			}
			c.Disconnect(0)
		}
	}
}
