package s3

import (
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

const (
	// credentialsLimit is the timeout for getting the machine's instance credentials.
	credentialsLimit = 5 * time.Second
	// refreshWait is how long requests wait for a refresh before they use the older credentials. After
	// an idle time those may be about to expire.
	refreshWait = time.Second
	// refreshPause is the time between a failed refresh and the next attempt.
	refreshPause = 10 * time.Second
)

// instanceKeys provides temporary credentials. It refreshes them after four fifths of their life,
// and keeps using them until they expire if that fails or hangs. minio-go's own cache would fail
// every request from the first failed refresh on.
type instanceKeys struct {
	fetch func() (credentials.Value, error)
	log   *slog.Logger

	mu      sync.Mutex
	current credentials.Value
	failure error         // the error of the last refresh
	due     time.Time     // when the next refresh begins, unless current expires earlier
	done    chan struct{} // closed when the running refresh has ended; nil if none runs
}

func newInstanceKeys(log *slog.Logger) *instanceKeys {
	source := &credentials.IAM{Client: &http.Client{Timeout: credentialsLimit}}
	return &instanceKeys{fetch: source.Retrieve, log: log}
}

// IsExpired turns off minio-go's cache.
func (*instanceKeys) IsExpired() bool { return true }

// RetrieveWithCredContext implements credentials.Provider.
func (k *instanceKeys) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return k.Retrieve()
}

// Retrieve returns the credentials for one request.
func (k *instanceKeys) Retrieve() (credentials.Value, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.done == nil && (!k.isValid() || !time.Now().Before(k.due)) {
		k.done = make(chan struct{})
		go k.refresh()
		if k.isValid() && k.failure == nil {
			k.awaitRefresh(time.After(refreshWait))
		}
	}
	if k.done != nil && !k.isValid() {
		k.awaitRefresh(nil)
	}
	// Credentials that have just arrived are used even if this machine's clock calls them expired.
	if k.failure != nil && !k.isValid() {
		return credentials.Value{}, k.failure
	}
	return k.current, nil
}

func (k *instanceKeys) isValid() bool { return time.Now().Before(k.current.Expiration) }

// awaitRefresh releases k.mu until the running refresh ends or the timeout fires.
func (k *instanceKeys) awaitRefresh(timeout <-chan time.Time) {
	done := k.done
	k.mu.Unlock()
	defer k.mu.Lock()
	select {
	case <-done:
	case <-timeout:
	}
}

func (k *instanceKeys) refresh() {
	fresh, err := k.fetch()
	if err == nil && (fresh.AccessKeyID == "" || fresh.SecretAccessKey == "") {
		err = errors.New("the endpoint for the instance's credentials returned no keys")
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if err == nil {
		k.current, k.due = fresh, time.Now().Add(time.Until(fresh.Expiration)/5*4)
	} else {
		k.due = time.Now().Add(refreshPause)
		if k.failure == nil && k.isValid() {
			k.log.Warn("cannot refresh the instance's credentials for the bucket; the current ones stay in use until they expire",
				"expires", k.current.Expiration, "error", err)
		}
	}
	close(k.done)
	k.failure, k.done = err, nil
}
