package authbackend

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/transport/certs"
	"github.com/polylog-broker/polylog/internal/extauth"
)

const (
	// bodyMax limits the size of a response, which is one word followed by some tags or a reason.
	bodyMax   = 4 << 10
	headerMax = 64 << 10
	// idleConnectionsMax keeps a connection for each concurrent request.
	idleConnectionsMax = 32
)

// httpService sends the form fields of RabbitMQ's HTTP backend.
type httpService struct {
	config.HTTPLogins
	transport http.RoundTripper // used directly, so it follows no redirect and uses no proxy
}

func newHTTPService(c config.HTTPLogins, trust *certs.Trust, timeout time.Duration) *httpService {
	return &httpService{c, trust.Transport(&http.Transport{
		// A dial outlives its request, so it needs its own limits.
		DialContext: (&net.Dialer{Timeout: timeout}).DialContext, TLSHandshakeTimeout: timeout,
		MaxIdleConnsPerHost: idleConnectionsMax, IdleConnTimeout: 30 * time.Second,
		MaxResponseHeaderBytes: headerMax, DisableCompression: true,
	})}
}

func (*httpService) Name() string { return "http" }

func (h *httpService) Features() extauth.Features {
	return extauth.Features{
		Admission: h.Vhost != "", Resources: h.Resource != "", Keys: h.Topic != "" && h.Topic != "none",
		Tokens: true, Clients: true, Certificates: h.Certificates,
	}
}

func (h *httpService) Login(ctx context.Context, c extauth.Credentials) (extauth.User, error) {
	form := url.Values{"username": {c.Name}}
	setIfKnown(form, "password", c.Password)
	setIfKnown(form, "vhost", c.Vhost)
	setIfKnown(form, "client_id", c.ClientID)
	tags, err := h.request(ctx, "user", h.User, form)
	return extauth.User{Name: c.Name, Tags: tags}, err
}

func (h *httpService) Ask(ctx context.Context, s extauth.Subject, q extauth.Question) (extauth.Answer, error) {
	form := url.Values{"resource": {q.Resource}, "name": {q.Name}, "permission": {q.Permission}}
	kind, address, clientField := "resource", h.Resource, "client_id"
	switch q.Resource {
	case "":
		kind, address, form = "vhost", h.Vhost, url.Values{"ip": {s.Host}}
	case extauth.Topic:
		kind, address, clientField = "topic", h.Topic, "variable_map.client_id"
		form.Set("routing_key", q.Key)
		form.Set("variable_map.username", s.Name)
		form.Set("variable_map.vhost", s.Vhost)
	}
	form.Set("username", s.Name)
	form.Set("vhost", s.Vhost)
	form.Set("tags", s.Tags)
	setIfKnown(form, clientField, s.ClientID)
	_, err := h.request(ctx, kind, address, form)
	return extauth.Answer{Allowed: err == nil}, err
}

func setIfKnown(form url.Values, field, value string) {
	if value != "" {
		form.Set(field, value)
	}
}

// request returns an *extauth.Refusal for a deny. No error quotes the response, which may echo a
// password.
func (h *httpService) request(ctx context.Context, kind, address string, form url.Values) (tags []string, _ error) {
	status, body, err := h.send(ctx, address, form)
	words := strings.Fields(strings.ToLower(strings.TrimPrefix(string(body), "\uFEFF")))
	switch {
	case err != nil:
		err = withoutResponseText(err)
	case status/100 == 4 && status != http.StatusRequestTimeout && status != http.StatusTooManyRequests:
		return nil, &extauth.Refusal{
			Reason:    fmt.Sprintf("the authentication service answers the %s request with status %d", kind, status),
			IsSuspect: status == http.StatusNotFound || status == http.StatusMethodNotAllowed,
		}
	case status != http.StatusOK && status != http.StatusCreated:
		err = fmt.Errorf("the response has status %d", status)
	case len(body) > bodyMax:
		err = fmt.Errorf("the response has more than %d bytes", bodyMax)
	case len(words) > 0 && words[0] == "deny":
		return nil, &extauth.Refusal{Reason: "the authentication service denies it"}
	case len(words) > 0 && words[0] == "allow" && (kind == "user" || len(words) == 1):
		return words[1:], nil
	default:
		err = errors.New("the response is neither allow nor deny")
	}
	return nil, fmt.Errorf("the %s request has failed: %w", kind, err)
}

// withoutResponseText removes the part of an error in which net/http quotes a malformed response.
func withoutResponseText(err error) error {
	text, _, _ := strings.Cut(err.Error(), ` "`)
	return errors.New(text)
}

func (h *httpService) send(ctx context.Context, address string, form url.Values) (status int, body []byte, err error) {
	method, content := http.MethodGet, ""
	if h.Method == "post" {
		method, content = http.MethodPost, form.Encode()
	}
	r, err := http.NewRequestWithContext(ctx, method, address, strings.NewReader(content))
	if err != nil {
		return 0, nil, err
	}
	if method == http.MethodPost {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		r.Header["Idempotency-Key"] = nil // not sent; allows a retry if an idle connection was closed
	} else {
		r.URL.RawQuery = strings.TrimPrefix(r.URL.RawQuery+"&"+form.Encode(), "&")
	}
	response, err := h.transport.RoundTrip(r)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	body, err = io.ReadAll(io.LimitReader(response.Body, bodyMax+1))
	return response.StatusCode, body, err
}
