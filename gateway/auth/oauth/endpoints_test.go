package oauth

import (
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/web/webui"
)

func TestUnsafeEndpointsNeverReachTheBrowser(t *testing.T) {
	t.Parallel()
	var document atomic.Value
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { json.NewEncoder(w).Encode(document.Load()) }))
	defer provider.Close()
	var e Endpoints
	want := webui.Endpoints{Authorization: provider.URL + "/login", Token: "https://tokens.invalid/"}
	isAccepted := func(name, value string) bool {
		fields := claims{"issuer": provider.URL, "authorization_endpoint": want.Authorization, "token_endpoint": want.Token}
		fields[name] = value
		document.Store(fields)
		return e.Refresh(t.Context(), config.OAuth{Issuer: provider.URL}, slog.New(slog.DiscardHandler)) == keysAge
	}
	if isAccepted("token_endpoint", "") || !isAccepted("end_session_endpoint", "") {
		t.Error("the token endpoint is required, and the logout endpoint is optional")
	}
	for _, name := range []string{"issuer", "authorization_endpoint", "token_endpoint", "revocation_endpoint", "end_session_endpoint"} {
		for _, value := range []string{"javascript:void(0)", "http://plain.invalid/", want.Token + strings.Repeat("x", endpointMax)} {
			if isAccepted(name, value) || e.Current() != want {
				t.Errorf("%s is %.40q, and the last good endpoints are not kept", name, value)
			}
		}
	}
}
