package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"os"
	"strings"
	"sync/atomic"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/transport/certs"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/internal/printable"
)

type nodeClient struct {
	address   string
	authority string // path of a CA file
	secret    string // a secret or a token
	login     login
	client    http.Client
}

func (c *nodeClient) addTo(fs *flag.FlagSet) {
	fs.StringVar(&c.address, "http", "127.0.0.1:15672", "connect to the node at `ADDR` (its http.listen), or at https://ADDR (its http.listen_tls); also $"+config.ClientHTTPEnv)
	fs.StringVar(&c.authority, "ca", "", "trust the CA in this PEM `FILE` for HTTPS; also $"+config.ClientCAEnv)
	c.address = cmp.Or(os.Getenv(config.ClientHTTPEnv), c.address)
}

// addSecretTo adds the flag for the secret with this configuration key. The default comes from the
// environment, and the usage does not show it.
func (c *nodeClient) addSecretTo(fs *flag.FlagSet, key string) {
	variable := config.EnvPrefix + strings.ToUpper(strings.ReplaceAll(key, ".", "_"))
	fs.StringVar(&c.secret, "secret", "", "authenticate with `SECRET`, the node's "+key+" (default $"+variable+")")
	c.secret = os.Getenv(variable)
}

type statusError struct {
	status int
	text   string
}

// Error escapes line breaks, because the text may quote a name.
func (e *statusError) Error() string {
	return cmp.Or(printable.Line(e.text), http.StatusText(e.status))
}

// answerMax limits the size of the responses that are read into memory.
const answerMax = 256 << 20

// newRequest returns a request with the client's secret or login.
func (c *nodeClient) newRequest(ctx context.Context, method, path string, body io.Reader) (*http.Request, error) {
	base := strings.TrimSuffix(c.address, "/")
	if !strings.Contains(base, "://") {
		base = "http://" + base
	}
	req, err := http.NewRequestWithContext(ctx, method, base+path, body)
	switch {
	case err != nil:
	case c.login.user != "":
		req.SetBasicAuth(c.login.user, c.login.password)
	case c.secret != "":
		req.Header.Set("Authorization", "Bearer "+c.secret)
	}
	return req, err
}

// do sends a request. An error status becomes an error. Otherwise the caller closes the body.
func (c *nodeClient) do(req *http.Request) (*http.Response, error) {
	if err := c.trust(); err != nil {
		return nil, err
	}
	var sent atomic.Bool
	trace := &httptrace.ClientTrace{WroteHeaders: func() { sent.Store(true) }}
	res, err := c.client.Do(req.WithContext(httptrace.WithClientTrace(req.Context(), trace)))
	if err != nil && sent.Load() && req.Method != http.MethodGet && req.URL.Query().Get("dry_run") != "true" {
		return nil, fmt.Errorf("the node at %s has not answered, so the request may still take "+
			"effect: %w; check that this is its http.listen address", req.URL.Host, err)
	}
	if err != nil {
		return nil, fmt.Errorf("asking the node at %s: %w; check that it is running, and that this is its http.listen address", req.URL.Host, err)
	}
	if res.StatusCode/100 == 2 {
		return res, nil
	}
	defer res.Body.Close()                                  // it was only read
	text, _ := io.ReadAll(io.LimitReader(res.Body, 32<<10)) // the status is enough if this fails
	var refusal struct{ Reason, Message string }            // the schema registry uses Message
	if json.Unmarshal(text, &refusal) != nil {
		refusal.Reason = strings.TrimSpace(string(text))
	}
	refusal.Reason = cmp.Or(res.Header.Get(api.AbsentHeader), refusal.Reason, refusal.Message)
	refused := &statusError{res.StatusCode, refusal.Reason}
	if res.StatusCode == http.StatusUnauthorized && c.login.isDefault {
		return nil, fmt.Errorf("%w\n%s", refused, guestHint)
	}
	return nil, refused
}

const guestHint = "The command logged in as guest. Name another user with -user."

// trust makes the client trust only the CA given with -ca.
func (c *nodeClient) trust() error {
	if c.authority == "" && strings.HasPrefix(c.address, "https://") {
		c.authority = os.Getenv(config.ClientCAEnv)
	}
	if c.authority == "" || c.client.Transport != nil {
		return nil
	}
	if !strings.HasPrefix(c.address, "https://") {
		return errors.New("-ca needs -http https://HOST:PORT")
	}
	pool, err := certs.ReadAuthorities(certs.File{Setting: "-ca", Path: c.authority})
	if err != nil {
		return err
	}
	c.client.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool}}
	return nil
}

// open sends a request without a body. The caller closes the response's body.
func (c *nodeClient) open(ctx context.Context, method, path string) (*http.Response, error) {
	req, err := c.newRequest(ctx, method, path, nil)
	if err != nil {
		return nil, err
	}
	return c.do(req)
}

// ask sends a request and returns the whole response.
func (c *nodeClient) ask(ctx context.Context, method, path string) ([]byte, error) {
	return readAnswer(c.open(ctx, method, path))
}

func readAnswer(res *http.Response, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	defer res.Body.Close() // it was only read
	body, err := io.ReadAll(http.MaxBytesReader(nil, res.Body, answerMax))
	if err != nil {
		return nil, fmt.Errorf("asking the node at %s: %w", res.Request.URL.Host, err)
	}
	return body, nil
}
