package importer

import (
	"context"
	"net/url"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
)

// KafkaAccess returns the zero value if the node is too old to tell. vhost may be empty.
func (j *Job) KafkaAccess(ctx context.Context, vhost string) (a importapi.KafkaAccess, err error) {
	err = j.Get(ctx, "/api/polylog/kafka-access?vhost="+url.QueryEscape(vhost), &a)
	return a, IgnoreNotFound(err)
}

// WarnOfAnonymousKafka serves the dry run of an import that stores users or grants. In a real run,
// the node sends the warning.
func (j *Job) WarnOfAnonymousKafka(ctx context.Context) error {
	if !j.DryRun {
		return nil
	}
	a, err := j.KafkaAccess(ctx, "")
	if a.ClosesWithUsers {
		j.WarnOnce("the import ends anonymous access for Polylog's Kafka clients on other machines, because it stores users or grants; " +
			"first give them logins, or set kafka.anonymous=all")
	}
	return err
}
