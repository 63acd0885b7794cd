package harness

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"sync"
)

// TLS is the encrypted side of a broker. Its certificate is valid for localhost and 127.0.0.1, and
// it accepts client certificates without demanding them. The addresses lead to this node alone.
type TLS struct {
	AMQP, Kafka, MQTT, WebSocket, HTTP string // addresses, host:port
	STOMP, WebSTOMP                    string // with Options.STOMP
	Dir                                string // as polylog certs fills it; the nodes of a cluster share it
	CA                                 string // the authority's certificate, a PEM file
}

// issuing keeps parallel tests from writing the same files at once.
var issuing sync.Mutex

// addTLS prepares the broker's next start. It uses the environment, so that arguments override it.
func (b *Broker) addTLS(dir, host string) (err error) {
	t := &TLS{Dir: dir, CA: filepath.Join(dir, "ca.pem")}
	if err := t.Issue(); err != nil {
		return err
	}
	env := []string{
		"POLYLOG_TLS_CERT=" + filepath.Join(dir, "server.pem"), "POLYLOG_TLS_KEY=" + filepath.Join(dir, "server.key"),
		"POLYLOG_TLS_CLIENT_CA=" + t.CA,
	}
	if b.Cluster != "" {
		env = append(env, "POLYLOG_CLUSTER_TLS=true", "POLYLOG_CLUSTER_TLS_CA="+t.CA)
	}
	for name, a := range map[string]*string{"AMQP": &t.AMQP, "KAFKA": &t.Kafka, "MQTT": &t.MQTT, "WEBSOCKET": &t.WebSocket, "HTTP": &t.HTTP} {
		if *a, _, err = freeAddressOf(host); err != nil {
			return err
		}
		env = append(env, "POLYLOG_"+name+"_LISTEN_TLS="+*a)
	}
	b.TLS, b.env = t, append(env, b.env...)
	return nil
}

// Setenv changes a variable for the broker's next starts.
func (b *Broker) Setenv(name, value string) { b.env = append(b.env, name+"="+value) }

// Issue runs polylog certs on Dir.
func (t *TLS) Issue(args ...string) error {
	out, status, err := Command{Args: append([]string{"certs", t.Dir}, args...)}.Run(context.Background())
	if err == nil && status != 0 {
		err = fmt.Errorf("polylog certs ends with %d: %s", status, out)
	}
	return err
}

// ClientFiles returns the PEM files of a certificate whose common name is the user's.
func (t *TLS) ClientFiles(user string) (cert, key string, err error) {
	issuing.Lock()
	defer issuing.Unlock()
	stem := filepath.Join(t.Dir, "client-"+user)
	if _, err = os.Stat(stem + ".pem"); err != nil {
		err = t.Issue("-client", user)
	}
	return stem + ".pem", stem + ".key", err
}

// Config returns the configuration of a Go client with the user's certificate, or with none for "".
func (t *TLS) Config(test T, user string) *tls.Config {
	test.Helper()
	c := &tls.Config{RootCAs: x509.NewCertPool()}
	if text, err := os.ReadFile(t.CA); err != nil || !c.RootCAs.AppendCertsFromPEM(text) {
		test.Fatalf("reading %s: %v", t.CA, err)
	}
	if user == "" {
		return c
	}
	cert, key, err := t.ClientFiles(user)
	if err != nil {
		test.Fatalf("%v", err)
	}
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		test.Fatalf("%v", err)
	}
	c.Certificates = []tls.Certificate{pair}
	return c
}
