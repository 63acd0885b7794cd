package kafka

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// The pause between two rounds of retention and compaction is the one setting of a broker that
// clients can change (KIP-226). A value for the broker goes before a value for all brokers.

const (
	backoffName = "log.cleaner.backoff.ms"
	// backoffPrefix is followed by the broker's id, or by nothing for all brokers.
	backoffPrefix = "kafka/backoff/"

	backoffMin, backoffMax = 100, 86_400_000
)

// CleanerBackoff returns Options.CleanerBackoff, or what a client has put in its place.
func (s *Server) CleanerBackoff() time.Duration {
	if cf := s.backoffConfig(s.brokerName()); cf.dynamic != 0 {
		if millis, err := strconv.Atoi(cf.value); err == nil {
			return time.Duration(millis) * time.Millisecond
		}
	}
	return s.opts.CleanerBackoff
}

func (s *Server) brokerName() string { return strconv.Itoa(int(s.opts.NodeID)) }

// backoffConfig returns the setting of a broker, or of all brokers if the name is empty.
func (s *Server) backoffConfig(broker string) config {
	cf := config{
		name: backoffName, value: strconv.FormatInt(s.opts.CleanerBackoff.Milliseconds(), 10), kind: kmsg.ConfigTypeLong,
		about: "The pause between two rounds of retention and compaction.",
	}
	if value, found := s.opts.Store.Get(backoffPrefix); found {
		cf.value, cf.dynamic = string(value), kmsg.ConfigSourceDynamicDefaultBrokerConfig
	}
	if value, found := s.opts.Store.Get(backoffPrefix + broker); found && broker != "" {
		cf.value, cf.dynamic = string(value), kmsg.ConfigSourceDynamicBrokerConfig
	}
	return cf
}

// alterBroker applies changes to the settings of this broker, or of all.
func (c *call) alterBroker(broker string, changes []topic.Change, how alteration) error {
	s := c.server
	if err := operator(c); err != nil {
		return err
	}
	if broker != "" && broker != s.brokerName() {
		return s.otherBroker(broker)
	}
	if slices.ContainsFunc(changes, func(ch topic.Change) bool { return ch.Name != backoffName }) || s.opts.CleanerBackoff == 0 {
		return &wishError{codeInvalidRequest, backoffName + " is the only broker setting that can be changed at runtime"}
	}
	op := logstore.Remove(backoffPrefix + broker)
	if len(changes) > 0 && changes[0].Op != topic.Reset {
		millis, err := strconv.Atoi(strings.TrimSpace(changes[0].Value))
		if err != nil || millis < backoffMin || millis > backoffMax || changes[0].Op != topic.Set {
			return &wishError{codeInvalidConfig, fmt.Sprintf("%s can be set to a number from %d to %d", backoffName, backoffMin, backoffMax)}
		}
		op = logstore.Put(backoffPrefix+broker, []byte(strconv.Itoa(millis)))
	}
	if how.validateOnly || len(changes) == 0 && !how.replace {
		return nil
	}
	_, err := s.opts.Store.Commit(c.conn.ctx, logstore.Txn{Do: []logstore.Op{op}})
	return err
}

func (s *Server) otherBroker(name string) error {
	return &wishError{codeInvalidRequest, fmt.Sprintf("this broker is %d, not %.100q; send the request to that broker", s.opts.NodeID, name)}
}
