package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// stage is a server on the loopback through which the checks stop and start brokers. For the
// browser it is also another origin, and a proxy that adds a prefix.
type stage struct {
	mu      sync.Mutex
	broker  *harness.Broker
	issuer  *harness.Issuer
	worker  *kgo.Client      // a member of a share group, which kafkajs cannot be; may be nil
	cluster *harness.Cluster // nil until a check asks for one
	move    *move            // nil unless one runs
}

func (s *stage) routes() http.Handler {
	mux := http.NewServeMux()
	for path, act := range map[string]func() (any, error){
		"/stop":  func() (any, error) { return nil, s.broker.Stop() },
		"/start": func() (any, error) { return nil, s.broker.Start() },
		"/usage": func() (any, error) { return s.broker.Usage() },
		"/token": func() (any, error) {
			return s.issuer.Token("robot", "polylog.tag:management polylog.read:*/robot-*", time.Hour), nil
		},
		"/disk/fill":    func() (any, error) { return nil, s.restartWithFreeMin("4096GiB") },
		"/disk/free":    func() (any, error) { return nil, s.restartWithFreeMin("0") },
		"/share/join":   func() (any, error) { return nil, s.joinShareGroup("sharers", "shared") },
		"/share/work":   func() (any, error) { return nil, s.workInShareGroup("errands", "errands") },
		"/share/only":   func() (any, error) { return nil, s.workInShareGroup("only-shared", "only-shared") },
		"/share/reject": func() (any, error) { return nil, s.rejectInShareGroup("bouncers", "bounces") },
		"/share/leave":  func() (any, error) { s.leaveShareGroup(); return nil, nil },
		"/cluster/start": func() (_ any, err error) {
			if s.cluster, err = harness.LaunchCluster(harness.ClusterOptions{}); err != nil {
				return nil, err
			}
			return s.cluster.Nodes[0].HTTP, nil
		},
		"/cluster/stop-n2": func() (any, error) { return nil, s.cluster.Nodes[1].Kill() },
		"/cluster/stop-n3": func() (any, error) { return nil, s.cluster.Nodes[2].Kill() },
		"/cluster/close":   func() (any, error) { return nil, s.closeCluster() },
		"/move/start":      s.startMove,
		"/move/finish":     func() (any, error) { return nil, s.finishMove() },
	} {
		mux.HandleFunc("POST "+path, func(w http.ResponseWriter, _ *http.Request) {
			s.mu.Lock()
			defer s.mu.Unlock()
			if answer, err := act(); err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
			} else {
				json.NewEncoder(w).Encode(answer) // the check fails without it
			}
		})
	}
	mux.HandleFunc("GET /elsewhere", func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, "<!doctype html><title>Another origin</title>")
	})
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.broker.HTTP})
	mux.Handle("/prefix/", http.StripPrefix("/prefix", proxy))
	mux.Handle("/authenticated/", http.StripPrefix("/authenticated", authenticate(s.issuer, proxy)))
	return mux
}

// restartWithFreeMin can raise the disk alarm without the right to mount a small disk.
func (s *stage) restartWithFreeMin(size string) error {
	s.broker.Setenv("POLYLOG_STORAGE_FREE_MIN", size)
	return s.broker.Restart()
}

// joinShareGroup lets a member of a share group read a topic.
func (s *stage) joinShareGroup(group, topic string) (err error) {
	s.worker, err = kgo.NewClient(kgo.SeedBrokers(s.broker.Kafka), kgo.ClientID("sharer"), kgo.ShareGroup(group), kgo.ConsumeTopics(topic))
	return err
}

// workInShareGroup also polls, because the client fetches only once until it is polled.
func (s *stage) workInShareGroup(group, topic string) error {
	if err := s.joinShareGroup(group, topic); err != nil {
		return err
	}
	go func(worker *kgo.Client) {
		for !worker.PollFetches(context.Background()).IsClientClosed() {
		}
	}(s.worker)
	return nil
}

// rejectInShareGroup rejects every record, in a group whose dead-letter topic does not exist.
func (s *stage) rejectInShareGroup(group, topic string) error {
	admin, err := kgo.NewClient(kgo.SeedBrokers(s.broker.Kafka))
	if err != nil {
		return err
	}
	defer admin.Close()
	err = client.ConfigureGroup(context.Background(), admin, group, "share.auto.offset.reset", "earliest", "errors.deadletterqueue.topic.name", "dlq."+topic)
	if err != nil {
		return err
	}
	if err := s.joinShareGroup(group, topic); err != nil {
		return err
	}
	go func(worker *kgo.Client) {
		for f := worker.PollFetches(context.Background()); !f.IsClientClosed(); f = worker.PollFetches(context.Background()) {
			f.EachRecord(func(r *kgo.Record) { r.Ack(kgo.AckReject) })
		}
	}(s.worker)
	return nil
}

func (s *stage) leaveShareGroup() {
	if s.worker != nil {
		s.worker.Close()
		s.worker = nil
	}
}

func (s *stage) closeCluster() (err error) {
	if s.cluster != nil {
		err, s.cluster = s.cluster.Close(), nil
	}
	return err
}

func (s *stage) close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leaveShareGroup()
	return errors.Join(s.closeCluster(), s.finishMove(), s.broker.Close())
}
