// Package tiering implements operator actions for tiered storage. It opens and describes the
// configured bucket, and runs the background jobs started through the HTTP API.
package tiering

import (
	"fmt"
	"log/slog"
	"net/url"
	"path/filepath"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/tiering/s3"
	"github.com/polylog-broker/polylog/logstore/bucket"
)

// Open returns the bucket for settings that config.Load has validated. It makes no request.
func Open(c config.Tier, log *slog.Logger) (bucket.Bucket, error) {
	name, prefix, isS3 := c.S3()
	if !isS3 {
		dir, err := filepath.Abs(c.URL)
		if err != nil {
			return nil, fmt.Errorf("tier.url: %w", err)
		}
		return bucket.NewDir(dir), nil
	}
	endpoint, err := url.Parse(c.Endpoint)
	if err != nil {
		return nil, fmt.Errorf("tier.endpoint: %w", err)
	}
	b, err := s3.New(s3.Options{
		Endpoint: endpoint, Region: c.Region, Bucket: name, Prefix: prefix, Addressing: c.Addressing,
		AccessKey: c.AccessKey, SecretKey: c.SecretKey, Instance: c.Credentials == config.InstanceCredentials, Logger: log,
	})
	if err != nil {
		return nil, fmt.Errorf("tier.endpoint: %w", err)
	}
	return b, nil
}
