package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

func topicObject(name string) string { return fmt.Sprintf("topic '%s'", name) }
func groupObject(name string) string { return fmt.Sprintf("group %q", name) }

// leftRows returns rows for the skipped topics and groups, so that the status and the metrics show
// them although none of their data is copied.
func (k *Kafka) leftRows() (rows []importapi.Row) {
	left := k.LeftObjects()
	for _, object := range slices.Sorted(maps.Keys(left)) {
		kind, quoted, _ := strings.Cut(object, " ")
		row := importapi.Row{Kind: kind, Name: strings.Trim(quoted, "'"), Trouble: left[object].Error()}
		if kind == "group" {
			row.Name, _ = strconv.Unquote(quoted) // groupObject has quoted it
		}
		if kind == "group" || kind == "topic" {
			rows = append(rows, row)
		}
	}
	return rows
}

// topicError is the failure of one topic in a step that serves all topics.
type topicError struct {
	topic string
	error
}

func (e topicError) Unwrap() error { return e.error }

func ofTopic(name string, err error) error { return topicError{name, importer.Local{Err: err}} }

// rest is the backoff that excludes a failing topic from Follow's rounds for a while, so that the
// other topics continue.
type rest struct {
	until time.Time
	why   error
}

const restTime = 10 * time.Second

// withOthers is like Persist, for a step that covers all topics. It skips a topic that makes the
// step fail permanently, and repeats the step with the others. With Follow, a topic whose failure
// may be temporary gets a backoff instead.
func (k *Kafka) withOthers(ctx context.Context, step func() error) error {
	// The topics share one timeout, because many of them can fail for the same cause.
	var since time.Time
	for {
		mayPass := false
		err := k.Persist(ctx, func() error {
			err := step()
			e, isOfTopic := errors.AsType[topicError](err)
			if !isOfTopic || importer.IsPermanent(err) {
				return err
			}
			if since.IsZero() {
				since = time.Now()
			}
			if _, hasRested := k.resting[e.topic]; hasRested || time.Since(since) >= k.Patience {
				mayPass = true
				return importer.Permanent{Err: err}
			}
			return err
		})
		if err == nil {
			maps.DeleteFunc(k.resting, func(name string, _ rest) bool { return k.topics[name] != nil })
		}
		e, isOfTopic := errors.AsType[topicError](err)
		if !isOfTopic || ctx.Err() != nil || k.isAside(e.topic) {
			return err
		}
		if mayPass && k.Follow {
			k.WarnOnce("%s falls behind and is retried, while the others continue: %v", topicObject(e.topic), err)
			k.resting[e.topic] = rest{time.Now().Add(restTime), err}
		} else {
			k.Leave(topicObject(e.topic), err)
		}
		k.dropAside()
	}
}

// isAside reports whether a topic is skipped or in backoff.
func (k *Kafka) isAside(name string) bool {
	return k.IsLeft(topicObject(name)) || time.Now().Before(k.resting[name].until)
}

// dropAside excludes the topics that are skipped or in backoff from the remaining steps.
func (k *Kafka) dropAside() {
	maps.DeleteFunc(k.topics, func(name string, _ *kafkaTopic) bool { return k.isAside(name) })
}

// leaveResting lists the topics that have not recovered when the job ends.
func (k *Kafka) leaveResting() {
	for name, r := range k.resting {
		k.Leave(topicObject(name), r.why)
	}
}
