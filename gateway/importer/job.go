// Package importer migrates data from a running Kafka, RabbitMQ or Mosquitto broker to a Polylog
// node (docs/migrate/from-kafka.md, from-rabbitmq.md, from-mosquitto.md). It is a client of both
// brokers.
//
// The importer is stateless. The node tracks each topic's progress and RabbitMQ tracks
// unacknowledged messages, so rerunning the command resumes after any crash.
//
// This package contains the code common to all sources: the Job, retries, and tracking of skipped
// objects. The sources are in the subpackages kafka, rabbitmq, mosquitto and schemas. Start with
// job.go, then read one source's Run method. The server side is imports.go in package api/polylog.
package importer

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/gateway/web/http10"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/logstore"
)

// Job holds the options and state common to all import sources.
type Job struct {
	// Call sends a request to the node's management API. An error response is a *StatusError.
	Call func(ctx context.Context, method, path string, body []byte) (answer []byte, err error)
	// Say reports progress. Warn reports something that was skipped or behaves differently on Polylog.
	// Both must be safe for concurrent use.
	Say, Warn func(line string)

	DryRun bool // only validate and list
	Follow bool // keep running until the context ends
	Finish bool // verify that everything was copied, and open the topics to all writers
	// Patience is how long a broker may be unreachable before the job fails. Follow removes the limit.
	Patience time.Duration
	Metrics  string // listen address for metrics; may be empty

	// Done and Total count messages or offsets for the progress line. Total is 0 while unknown.
	Done, Total atomic.Int64

	reported    sync.Map    // warnings already reported by WarnOnce
	fromPolylog atomic.Bool // the source was detected to be Polylog

	leftMu sync.Mutex
	left   map[string]error // skipped objects, with the reason for each
}

// Summary is a table of counts from both brokers. The first row is the header.
type Summary [][]any

type StatusError struct {
	Status int
	Err    error
}

func (e *StatusError) Error() string { return e.Err.Error() }

// HTTPStatus exposes the status code to package sidebyside.
func (e *StatusError) HTTPStatus() int { return e.Status }

func HasStatus(err error, status int) bool {
	e, ok := errors.AsType[*StatusError](err)
	return ok && e.Status == status
}

// Pattern filters names. A nil expression is ignored.
type Pattern = importapi.Pattern

// Sayf formats a line of progress, and passes it to Say.
func (j *Job) Sayf(format string, args ...any) { j.Say(fmt.Sprintf(format, args...)) }

func (j *Job) WarnOnce(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	if _, reported := j.reported.LoadOrStore(line, true); !reported {
		j.Warn(line)
	}
}

func (j *Job) WarnAll(warnings []string) {
	for _, w := range warnings {
		j.WarnOnce("%s", w)
	}
}

const (
	// AnswerTimeout is the response timeout for the source, and NodeTimeout is the one for Polylog.
	AnswerTimeout, NodeTimeout = 30 * time.Second, 2 * time.Minute
	RetryPause                 = 500 * time.Millisecond
)

// tooOld matches the versions before 0.10.0, whose nodes ignore parts of the importer's requests.
var tooOld = regexp.MustCompile(`^v?0\.[1-9]\.`)

// CheckRelease refuses a node that is too old. The import itself reports a node that does not
// respond.
func (j *Job) CheckRelease(ctx context.Context) error {
	var node struct {
		Version string `json:"product_version"`
	}
	if j.Get(ctx, "/api/overview", &node) == nil && tooOld.MatchString(node.Version) {
		return fmt.Errorf("the node at -http runs %.40q; upgrade it to 0.10.0 or later", node.Version)
	}
	return nil
}

func importsPath(vhost string) string { return "/api/polylog/imports/" + url.PathEscape(vhost) }

// Post calls a route of package importapi. body is raw bytes or a value to encode as JSON. The
// response is decoded into answer, unless that is nil.
func (j *Job) Post(ctx context.Context, vhost, route string, body, answer any) (err error) {
	text, isText := body.([]byte)
	if !isText {
		if text, err = json.Marshal(body); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, NodeTimeout)
	defer cancel()
	if text, err = j.Call(ctx, http.MethodPost, importsPath(vhost)+"/"+route, text); err != nil || answer == nil {
		return err
	}
	return json.Unmarshal(text, answer)
}

// Get sends a GET request to the node, and decodes the response into answer.
func (j *Job) Get(ctx context.Context, path string, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, NodeTimeout)
	defer cancel()
	text, err := j.Call(ctx, http.MethodGet, path, nil)
	if err == nil && json.Unmarshal(text, answer) != nil {
		err = errors.New("the server at -http is not a Polylog broker")
	}
	return err
}

// States returns a vhost's topics that have a running or finished import.
func (j *Job) States(ctx context.Context, vhost string) (states []importapi.State, err error) {
	ctx, cancel := context.WithTimeout(ctx, NodeTimeout)
	defer cancel()
	text, err := j.Call(ctx, http.MethodGet, importsPath(vhost), nil)
	if HasStatus(err, http.StatusNotFound) {
		return nil, &StatusError{http.StatusNotFound, fmt.Errorf("the node at -http has no vhost %q, or does not support imports", vhost)}
	}
	if err != nil {
		return nil, err
	}
	return states, json.Unmarshal(text, &states)
}

// End finishes a topic's import and opens it to all writers. If ends is not nil, it must match the
// topic's end offsets.
func (j *Job) End(ctx context.Context, vhost, name string, ends []int64) (state importapi.State, err error) {
	err = j.Post(ctx, vhost, "finish", importapi.Finish{Name: name, Ends: ends}, &state)
	return state, err
}

// Permanent marks an error as permanent, so that it is not retried.
type Permanent struct{ Err error }

func (e Permanent) Error() string { return e.Err.Error() }
func (e Permanent) Unwrap() error { return e.Err }

func Permanentf(format string, args ...any) error { return Permanent{fmt.Errorf(format, args...)} }

func IsPermanent(err error) bool {
	e, isAnswer := errors.AsType[*StatusError](err)
	return errtype.Is[Permanent](err) ||
		isAnswer && !importapi.IsTransient(e.Status) && e.Status != http.StatusPreconditionFailed
}

// Persist retries a step until it succeeds or fails permanently. Without Follow, it gives up after
// Patience has passed with no progress. It then wraps the error in Away, unless it is a Local.
func (j *Job) Persist(ctx context.Context, step func() error) error {
	var since, warned time.Time
	for done := int64(-1); ; {
		err := step()
		if err == nil || ctx.Err() != nil || IsPermanent(err) {
			return err
		}
		if now := j.Done.Load(); now != done {
			done, since = now, time.Now()
		}
		if !j.Follow && time.Since(since) >= j.Patience {
			err = fmt.Errorf("%w; gave up after %v (-patience); run the same command again to resume", err, j.Patience)
			if errtype.Is[Local](err) {
				return err
			}
			return Away{err}
		}
		if time.Since(warned) > time.Minute && !HasStatus(err, http.StatusPreconditionFailed) {
			warned = time.Now()
			j.Warn("trying again: " + err.Error())
		}
		if err := tick.Sleep(ctx, RetryPause); err != nil {
			return err
		}
	}
}

// ServeMetrics starts the metrics server if Metrics is set.
func (j *Job) ServeMetrics(handler http.Handler) (stop func(), err error) {
	if j.Metrics == "" || j.DryRun {
		return func() {}, nil
	}
	l, err := net.Listen("tcp", j.Metrics)
	if err != nil {
		return nil, fmt.Errorf("-metrics: %w", err)
	}
	server := &http.Server{Handler: handler, ReadTimeout: AnswerTimeout, WriteTimeout: AnswerTimeout, IdleTimeout: NodeTimeout}
	stop = http10.Guard(server)
	go server.Serve(l) // returns when the server is closed
	return stop, nil
}

// Dial connects to a source, with TLS unless secure is nil.
func Dial(ctx context.Context, address string, secure *tls.Config) (net.Conn, error) {
	d := &net.Dialer{Timeout: AnswerTimeout}
	if secure == nil {
		return d.DialContext(ctx, "tcp", address)
	}
	return (&tls.Dialer{NetDialer: d, Config: secure}).DialContext(ctx, "tcp", address)
}

// WithGrace returns a context that outlives ctx by a few seconds, for cleanup after Ctrl-C.
func WithGrace(ctx context.Context) (context.Context, context.CancelFunc) {
	return tick.WithGrace(context.WithoutCancel(ctx), ctx, 10*time.Second)
}

// Each calls do for every value, with at most width concurrent calls. The first error cancels the
// other calls and is returned.
func Each[T any](ctx context.Context, width int, values []T, do func(context.Context, T) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	logstore.InParallel(nil, width, len(values), func(i int) {
		if ctx.Err() != nil {
			return
		}
		if err := do(ctx, values[i]); err != nil {
			cancel(err)
		}
	})
	return context.Cause(ctx)
}

// Calls is the number of concurrent small requests to the node, which lets them share fsyncs.
const Calls = 8

const (
	// RoundTime is how often Follow polls for new topics, partitions, settings and committed offsets.
	RoundTime = 2 * time.Second
	// QuietTime is how long the source must be idle before Finish assumes that writers have stopped.
	QuietTime = time.Second
)

// StateName describes an imported topic in a summary.
func StateName(finished bool) string {
	if finished {
		return "finished"
	}
	return "takes no other writers until -finish"
}

// WrittenLate is the error suffix for a topic or stream that received records after its import.
const WrittenLate = "was written at the source after its import was finished; those messages are NOT copied"

// IgnoreNotFound returns nil for a 404 response.
func IgnoreNotFound(err error) error {
	if HasStatus(err, http.StatusNotFound) {
		return nil
	}
	return err
}

// Abandonable runs a step that cannot be interrupted, such as a read from a pipe, and returns as
// soon as done is closed. The step then keeps running, so the caller must not use its results.
func Abandonable(done <-chan struct{}, step func() error) error {
	ended := make(chan error, 1)
	go func() { ended <- step() }()
	select {
	case err := <-ended:
		return err
	case <-done:
		return errInterrupted
	}
}

var errInterrupted = errors.New("interrupted; nothing has changed")
