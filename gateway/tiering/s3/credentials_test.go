package s3

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

func TestCredentialsAreUsedUntilTheyExpireWhileTheirRefreshFails(t *testing.T) {
	const life = time.Hour
	for name, outage := range map[string]func() error{
		"refused": func() error { return errors.New("status 500") },
		"no keys": func() error { return nil },
		"hangs": func() error {
			time.Sleep(credentialsLimit)
			return errors.New("timeout")
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var isDown atomic.Bool
				var issued, failed atomic.Int64
				var log strings.Builder
				keys := credentials.New(&instanceKeys{log: slog.New(slog.NewTextHandler(&log, nil)), fetch: func() (credentials.Value, error) {
					if isDown.Load() {
						failed.Add(1)
						return credentials.Value{}, outage()
					}
					return credentials.Value{AccessKeyID: fmt.Sprint(issued.Add(1)), SecretAccessKey: "secret", Expiration: time.Now().Add(life)}, nil
				}})
				var waited time.Duration
				expect := func(want string) {
					t.Helper()
					began := time.Now()
					if got, err := keys.GetWithContext(nil); got.AccessKeyID != want || (err == nil) != (want != "") {
						t.Fatalf("got the key %q and the error %v, want the key %q", got.AccessKeyID, err, want)
					}
					waited += time.Since(began)
				}
				expect("1")
				time.Sleep(life * 7 / 10)
				expect("1")
				time.Sleep(life * 2 / 10)
				expect("2")

				isDown.Store(true)
				for expiry := time.Now().Add(life); time.Now().Before(expiry); time.Sleep(time.Second) {
					expect("2")
				}
				if n := failed.Load(); n < 2 || n > int64(life/5/refreshPause) || waited > refreshWait {
					t.Errorf("%d refreshes failed, and requests waited for %v", n, waited)
				}
				expect("")
				if strings.Count(log.String(), "cannot refresh") != 1 {
					t.Errorf("the log says %s", &log)
				}
				isDown.Store(false)
				expect("3")
			})
		})
	}
}
