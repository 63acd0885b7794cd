package queue

import "github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"

// IndexNamespace returns the vhost of the queue that a record of IndexTopic is about.
func IndexNamespace(value []byte) (namespace string, err error) {
	e, _, _, err := claims.Parse(value)
	return e.Namespace, err
}
