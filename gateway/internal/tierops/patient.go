package tierops

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/internal/bucketretry"
	"github.com/polylog-broker/polylog/logstore/bucket"
)

// Patient returns a bucket that retries failed requests and allows longer downloads, so that one
// failure does not abort a restore that takes hours.
func Patient(b bucket.Bucket) bucket.Bucket { return patient{bucketretry.New(b, time.After)} }

type patient struct{ bucket.Bucket }

func (b patient) Get(ctx context.Context, name string, off int64, p []byte) (int, error) {
	for failures := 1; ; failures++ {
		n, err := b.Bucket.Get(ctx, name, off, p)
		if err == nil || bucketretry.IsFinal(err) || !pauseAfter(ctx, failures) {
			return n, err
		}
	}
}
