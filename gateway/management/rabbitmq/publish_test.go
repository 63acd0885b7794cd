package rabbitmq

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/gateway/web/api"
)

// slowUpload gives each piece of a body late, and notes when it gave the last one.
type slowUpload struct {
	io.Reader
	last time.Time
}

func (u *slowUpload) Read(p []byte) (int, error) {
	u.last = <-time.After(20 * time.Millisecond)
	return u.Reader.Read(p)
}

func TestTheTimeToAConfirmLeavesOutTheUpload(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(201, "PUT vhosts/v", "{}")
	f.addUser("app", "management", ".*")
	body := &slowUpload{Reader: strings.NewReader(`{"routing_key":"q","payload":"","payload_encoding":"string"}`)}
	req := httptest.NewRequest(http.MethodPost, api.Prefix+"exchanges/v/amq.default/publish", body)
	req.SetBasicAuth("app", "guest")
	res := httptest.NewRecorder()
	f.Handler(allRoutes(f.Stats))(res, req)
	sinceUpload := time.Since(body.last)
	if got := f.ConfirmTimes.Counts(); got.All != 1 || got.Seconds > sinceUpload.Seconds() {
		t.Errorf("%d confirms took %f s, and the upload ended %v ago (%d %s)", got.All, got.Seconds, sinceUpload, res.Code, res.Body)
	}
}
