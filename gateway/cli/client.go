package cli

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"

	"github.com/polylog-broker/polylog/gateway/config"
)

// nodeClient asks a running node by HTTP.
type nodeClient struct {
	address string
	secret  string
	client  http.Client
}

func (c *nodeClient) addTo(fs *flag.FlagSet) {
	fs.StringVar(&c.address, "http", "127.0.0.1:15672", "ask the node whose http.listen is `ADDR`")
}

// addSecretTo adds the flag for the secret with this configuration key. The default comes from the
// environment, and the usage does not show it.
func (c *nodeClient) addSecretTo(fs *flag.FlagSet, key string) {
	variable := config.EnvPrefix + strings.ToUpper(strings.ReplaceAll(key, ".", "_"))
	fs.StringVar(&c.secret, "secret", "", "the `SECRET` that is the node's "+key+" (default $"+variable+")")
	c.secret = os.Getenv(variable)
}

// statusError is an answer other than 200 OK.
type statusError struct {
	status int
	text   string
}

func (e *statusError) Error() string { return cmp.Or(e.text, http.StatusText(e.status)) }

// open sends a request. Without an error the status is 200, and the caller closes the body.
func (c *nodeClient) open(ctx context.Context, method, path string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+c.address+path, nil)
	if err != nil {
		return nil, err
	}
	if c.secret != "" {
		req.Header.Set("Authorization", "Bearer "+c.secret)
	}
	res, err := c.client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("asking the node at %s: %w; is it running, and is that its http.listen?", c.address, err)
	}
	if res.StatusCode == http.StatusOK {
		return res, nil
	}
	defer res.Body.Close()                                 //nolint:errcheck // it was only read
	text, _ := io.ReadAll(io.LimitReader(res.Body, 1<<10)) // the status is enough if this fails
	return nil, &statusError{res.StatusCode, strings.TrimSpace(string(text))}
}

// ask sends a request and returns the whole answer.
func (c *nodeClient) ask(ctx context.Context, method, path string) ([]byte, error) {
	res, err := c.open(ctx, method, path)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close() //nolint:errcheck // it was only read
	body, err := io.ReadAll(io.LimitReader(res.Body, 16<<20))
	if err != nil {
		return nil, fmt.Errorf("asking the node at %s: %w", c.address, err)
	}
	return body, nil
}
