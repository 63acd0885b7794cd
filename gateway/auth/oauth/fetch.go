package oauth

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/transport/certs"
	"github.com/polylog-broker/polylog/gateway/web/webui"
	"github.com/polylog-broker/polylog/internal/textfile"
)

// fetchTimeout covers discovery and the key set together.
const fetchTimeout = 5 * time.Second

// endpointMax is a URL length that browsers and proxies accept.
const endpointMax = 2048

// fetcher gets an issuer's key set. It follows no redirect, which could leave HTTPS.
type fetcher struct {
	config.OAuth
	client http.Client
}

func newFetcher(s config.OAuth) (f *fetcher, err error) {
	trust, err := certs.OpenTrust(certs.File{Setting: "oauth.ca", Path: s.CA}, new(tls.Config))
	if err != nil {
		return nil, err
	}
	f = &fetcher{s, http.Client{
		Transport:     trust.Transport(&http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}),
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	_, err = f.bearerToken()
	return f, err
}

func (f *fetcher) fetch() (_ []jose.JSONWebKey, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout)
	defer cancel()
	address := f.JWKSURL
	if address == "" {
		found, err := f.discover(ctx)
		if err == nil {
			err = f.checkEndpoint("jwks_uri", found.Keys)
		}
		if err != nil {
			return nil, fmt.Errorf("discovering oauth.jwks_url: %w", err)
		}
		address = found.Keys
	}
	text, err := f.get(ctx, address)
	if err != nil {
		return nil, fmt.Errorf("oauth.jwks_url: %w", err)
	}
	return parseKeySet(text)
}

// metadata is a provider's discovery document (OpenID Connect Discovery 1.0, section 4).
type metadata struct {
	Issuer string `json:"issuer"`
	Keys   string `json:"jwks_uri"`
	webui.Endpoints
}

func (f *fetcher) discover(ctx context.Context) (found metadata, err error) {
	text, err := f.get(ctx, strings.TrimSuffix(f.Issuer, "/")+"/.well-known/openid-configuration")
	switch {
	case err != nil:
	case json.Unmarshal(text, &found) != nil:
		err = fmt.Errorf("the response is not a JSON object of at most %d bytes", keySetMax)
	case found.Issuer != f.Issuer:
		err = fmt.Errorf("the provider's issuer is %.200q, which oauth.issuer must match exactly", found.Issuer)
	}
	return found, err
}

// checkEndpoint accepts a discovered URL without HTTPS only at the issuer's own, local address.
func (f *fetcher) checkEndpoint(name, address string) error {
	switch {
	case address == "" || len(address) > endpointMax:
		return fmt.Errorf("the provider's %s is missing, or has more than %d bytes", name, endpointMax)
	case !strings.HasPrefix(address, "https://") && !isSameServer(f.Issuer, address):
		return fmt.Errorf("the provider's %s %.200q does not use HTTPS", name, address)
	}
	return nil
}

func isSameServer(a, b string) bool {
	own, err := url.Parse(a)
	other, otherErr := url.Parse(b)
	return err == nil && otherErr == nil && own.Scheme == other.Scheme && own.Host == other.Host
}

// bearerToken returns the token from its file. It reads the file each time, because Kubernetes
// rotates the token.
func (f *fetcher) bearerToken() (string, error) {
	if f.JWKSTokenFile == "" {
		return "", nil
	}
	text, err := textfile.Read(f.JWKSTokenFile, tokenMax)
	if err != nil {
		return "", fmt.Errorf("oauth.jwks_token_file: %w", err)
	}
	return strings.TrimSpace(string(text)), nil
}

func (f *fetcher) get(ctx context.Context, address string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	if token, err := f.bearerToken(); err != nil {
		return nil, err
	} else if token != "" && isSameServer(cmp.Or(f.JWKSURL, f.Issuer), address) {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	res, err := f.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close() // it was only read
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s answers with the status %d", req.URL.Host, res.StatusCode)
	}
	return io.ReadAll(io.LimitReader(res.Body, keySetMax))
}
