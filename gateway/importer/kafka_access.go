package importer

import (
	"context"
	"net/url"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

// KafkaAccess returns how Kafka clients can reach a vhost, or the zero value if the node is too old
// to report that. vhost may be empty.
func (j *Job) KafkaAccess(ctx context.Context, vhost string) (a importapi.KafkaAccess, err error) {
	err = j.Get(ctx, "/api/polylog/kafka-access?vhost="+url.QueryEscape(vhost), &a)
	return a, IgnoreNotFound(err)
}

// WarnOfAnonymousClients warns, in a dry run, that storing users or grants would end anonymous
// access. In a real run, the node sends that warning.
func (j *Job) WarnOfAnonymousClients(ctx context.Context) error {
	if !j.DryRun {
		return nil
	}
	a, err := j.KafkaAccess(ctx, "")
	if a.ClosesWithUsers {
		j.WarnOnce("the import ends anonymous access and disconnects Polylog's Kafka, MQTT and STOMP clients without a login, also on its " +
			"own machine, because it stores users or grants; first give them logins, or set kafka.anonymous, mqtt.anonymous or stomp.anonymous")
	}
	return err
}
