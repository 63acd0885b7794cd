package cluster

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
)

const (
	metaBase     = "polylog-base"
	metaIdentity = "polylog-id"
	metaOrigin   = "polylog-origin"
	metaFormat   = "polylog-format"
	// streamFormat is the version of the chunk format and numbering. A node does not join a stream
	// with another version.
	streamFormat = 1
	// apiRetryInterval is the retry interval for JetStream requests (hedge.go).
	apiRetryInterval = 500 * time.Millisecond
	// apiTimeout is the total timeout for a JetStream request.
	apiTimeout = 5 * time.Second
)

func (o *Options) streamName() string { return "POLYLOG_" + o.Name }
func (o *Options) subject(what string) string {
	return "polylog." + o.Name + "." + what
}

// stream is the replicated log's stream, as this node found it.
type stream struct {
	numbering
	identity string
	origin   string // position.origin of the initial log; "" if created by the first release
	s        jetstream.Stream
	js       jetstream.JetStream
	replicas int
	disks    *slowDisks
}

// errNoStream means that JetStream is available, but the stream does not exist yet.
var errNoStream = errors.New("there is no replicated log yet")

// findStream looks up the stream, without retrying.
func findStream(ctx context.Context, js jetstream.JetStream, o *Options) (*stream, error) {
	s, err := query(ctx, o.disks, func(ctx context.Context) (jetstream.Stream, error) { return js.Stream(ctx, o.streamName()) })
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, errNoStream
	}
	if err != nil {
		return nil, err
	}
	return readStream(s, js, o)
}

func readStream(s jetstream.Stream, js jetstream.JetStream, o *Options) (*stream, error) {
	c := s.CachedInfo().Config
	format, err := strconv.Atoi(c.Metadata[metaFormat])
	if err != nil {
		return nil, fmt.Errorf("the stream %s was not created by Polylog (unexpected value %q "+
			"for the metadata key %s); choose another cluster.name", c.Name, c.Metadata[metaFormat], metaFormat)
	}
	if format != streamFormat {
		return nil, &VersionError{What: "the stream " + c.Name, Got: format, Know: streamFormat}
	}
	base, err := strconv.ParseUint(c.Metadata[metaBase], 10, 64)
	if err != nil {
		return nil, fmt.Errorf("the stream %s has invalid metadata: %s is %q", c.Name, metaBase, c.Metadata[metaBase])
	}
	return &stream{numbering: numbering{base}, identity: c.Metadata[metaIdentity], origin: c.Metadata[metaOrigin], s: s, js: js, replicas: c.Replicas, disks: o.disks}, nil
}

// createStream creates the stream. If two nodes do so concurrently, one of them gets an error.
func createStream(ctx context.Context, js jetstream.JetStream, o *Options, base uint64, origin string, copies int) (*stream, error) {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	s, err := js.CreateStream(ctx, jetstream.StreamConfig{
		Name: o.streamName(), Subjects: []string{o.subject("order")}, Description: "the order of entries of the Polylog cluster " + o.Name,
		Retention: jetstream.LimitsPolicy, Discard: jetstream.DiscardNew, MaxBytes: o.StreamBytes, MaxMsgs: -1, MaxConsumers: -1, MaxMsgsPerSubject: -1, MaxMsgSize: natsd.PayloadMax,
		Storage: jetstream.FileStorage, Replicas: copies, DenyDelete: true, Duplicates: 100 * time.Millisecond, AllowDirect: false,
		Metadata: map[string]string{
			metaFormat: strconv.Itoa(streamFormat), metaBase: strconv.FormatUint(base, 10), metaIdentity: randomText(12),
			metaCopies: strconv.Itoa(o.Replicas), metaOrigin: origin,
		},
	})
	if api, is := errors.AsType[*jetstream.APIError](err); is && api.ErrorCode == jetstream.ErrorCode(server.JSStreamReplicasNotSupportedErr) {
		return nil, &permanentError{fmt.Errorf("cluster.nats names a single server, which cannot keep %d replicas: set cluster.replicas to 1", copies)}
	}
	if err != nil {
		return nil, err
	}
	return readStream(s, js, o)
}

// checkPayload returns a permanent error if NATS's max_payload is below the largest chunk. The node
// would resend such a chunk forever, blocking all later ones.
func (b *natsServer) checkPayload(context.Context) error {
	if !b.nc.IsConnected() {
		if b.srv != nil {
			return errors.New("the embedded NATS server does not answer")
		}
		return errors.New("no server of cluster.nats answers")
	}
	if limit := b.nc.MaxPayload(); limit < natsd.PayloadMax {
		return &permanentError{fmt.Errorf("the NATS server at %s limits messages to %d bytes, and %d are needed: set max_payload: 2MB on all of its servers",
			b.nc.ConnectedAddr(), limit, natsd.PayloadMax)}
	}
	return nil
}

func (s *stream) info(ctx context.Context) (*jetstream.StreamInfo, error) {
	return query(ctx, s.disks, func(ctx context.Context) (*jetstream.StreamInfo, error) { return s.s.Info(ctx) })
}

// errStreamReplaced stops a node that was paused or partitioned while another node recreated the
// cluster. Otherwise the node would apply the new entries to its old log, and confirm writes that
// no other node accepts.
var errStreamReplaced = errors.New("this node's replicated log was deleted, and a new one was created with the same name")

// checkIdentity returns errStreamReplaced if info describes a different stream with the same name.
func (s *stream) checkIdentity(info *jetstream.StreamInfo) error {
	if info.Config.Metadata[metaIdentity] != s.identity {
		return errStreamReplaced
	}
	return nil
}

// retry calls try until it succeeds or ctx ends. It logs what it waits for every progressLogEvery.
func retry(ctx context.Context, o *Options, what string, try func(ctx context.Context) error) error {
	reported := time.Now()
	defer o.noteWait("")
	for {
		err := try(ctx)
		if err == nil {
			return nil
		}
		var permanent *permanentError
		if errors.As(err, &permanent) {
			return permanent.err
		}
		if time.Since(reported) > progressLogEvery {
			reported = time.Now()
			why := err.Error()
			if mismatch := o.mismatches.text(); mismatch != "" {
				why = mismatch
			} else if o.isDeadlocked != nil && o.isDeadlocked() {
				why = deadlockWarning
			} else if unanswered(err) {
				why = o.timeoutCause(ctx)
			}
			o.log.Warnf("still %s: %s", what, why)
			o.noteWait(what + ": " + why)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s: %w (%w)", what, context.Cause(ctx), err)
		case <-time.After(retryPause):
		}
	}
}

// unanswered reports whether err is a timeout or unavailability error, as when JetStream has no
// leader.
func unanswered(err error) bool {
	if api, is := errors.AsType[*jetstream.APIError](err); is {
		return api.ErrorCode == jetstream.ErrorCode(server.JSClusterNotAvailErr)
	}
	return errors.Is(err, context.DeadlineExceeded)
}

// permanentError wraps an error that retry must return instead of retrying.
type permanentError struct{ err error }

func (e *permanentError) Error() string { return e.err.Error() }

const (
	retryPause       = 100 * time.Millisecond
	progressLogEvery = 5 * time.Second
)
