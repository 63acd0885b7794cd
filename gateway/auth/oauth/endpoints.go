package oauth

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/web/webui"
)

// Endpoints holds the provider's URLs for the web UI's login. They are discovered in the
// background, so the password form never waits for the provider. The zero value is ready for use.
type Endpoints struct {
	found atomic.Pointer[webui.Endpoints]
}

// Current returns the result of the last successful discovery. Any goroutine may call it.
func (e *Endpoints) Current() webui.Endpoints { return *cmp.Or(e.found.Load(), &webui.Endpoints{}) }

// Refresh discovers the URLs, and returns the pause until the next call.
func (e *Endpoints) Refresh(ctx context.Context, s config.OAuth, log *slog.Logger) time.Duration {
	found, err := discoverEndpoints(ctx, s)
	if err == nil {
		e.found.Store(&found)
		return keysAge
	}
	if ctx.Err() == nil {
		log.Warn("cannot discover the URLs for single sign-on; check oauth.issuer and the identity provider", "error", err)
	}
	return retryPause
}

func discoverEndpoints(ctx context.Context, s config.OAuth) (webui.Endpoints, error) {
	f, err := newFetcher(s)
	if err != nil {
		return webui.Endpoints{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	m, err := f.discover(ctx)
	err = cmp.Or(err, f.checkEndpoint("authorization_endpoint", m.Authorization), f.checkEndpoint("token_endpoint", m.Token))
	if m.Revocation != "" {
		err = cmp.Or(err, f.checkEndpoint("revocation_endpoint", m.Revocation))
	}
	if m.EndSession != "" {
		err = cmp.Or(err, f.checkEndpoint("end_session_endpoint", m.EndSession))
	}
	return m.Endpoints, err
}
