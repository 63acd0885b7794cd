package kafka

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/logstore/upgrade"
	"github.com/polylog-broker/polylog/viewlayer/sharefail"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Clients can change a few settings of a broker (KIP-226). A value for the broker overrides a value
// for all brokers.

const (
	backoffName = "log.cleaner.backoff.ms"
	// backoffPrefix is followed by the broker's id, or by nothing for the setting of all brokers.
	backoffPrefix = "kafka/backoff/"

	backoffMin, backoffMax = 100, 86_400_000
)

// dynamicSetting is a broker setting that clients can change.
type dynamicSetting struct {
	sharefail.BrokerSetting
	kind  kmsg.ConfigType
	about string
}

// keyFor returns the key of a broker's value. Any node may write a dead letter, so all brokers
// share the key of those settings.
func (d dynamicSetting) keyFor(broker string) string {
	if broker != "" && d.Name != backoffName {
		broker = "any"
	}
	return d.Key + broker
}

func backoffSetting(standard time.Duration) dynamicSetting {
	return dynamicSetting{
		sharefail.BrokerSetting{Name: backoffName, Default: strconv.FormatInt(standard.Milliseconds(), 10), Key: backoffPrefix},
		kmsg.ConfigTypeLong, "The pause between two rounds of retention and compaction.",
	}
}

// dynamicSettings omits log.cleaner.backoff.ms unless it has a default.
func dynamicSettings(backoff time.Duration) []dynamicSetting {
	all := []dynamicSetting{
		{sharefail.AutoCreate(), kmsg.ConfigTypeBoolean, "Whether the broker creates the missing dead-letter topic of a share group."},
		{sharefail.NamePrefix(), kmsg.ConfigTypeString, "The text with which the name of a share group's dead-letter topic must begin."},
	}
	if backoff > 0 {
		all = append(all, backoffSetting(backoff))
	}
	return all
}

// CleanerBackoff returns Options.CleanerBackoff, unless a client has overridden it.
func (s *Server) CleanerBackoff() time.Duration {
	if cf := s.dynamicConfig(backoffSetting(s.opts.CleanerBackoff), s.brokerName()); cf.dynamic != 0 {
		if millis, err := strconv.Atoi(cf.value); err == nil {
			return time.Duration(millis) * time.Millisecond
		}
	}
	return s.opts.CleanerBackoff
}

func (s *Server) brokerName() string { return strconv.Itoa(int(s.opts.NodeID)) }

// dynamicConfigs returns the settings of a broker. If the name is empty, it returns those that
// clients have set for all brokers.
func (s *Server) dynamicConfigs(broker string) (all []config) {
	for _, d := range dynamicSettings(s.opts.CleanerBackoff) {
		if cf := s.dynamicConfig(d, broker); broker != "" || cf.dynamic != 0 {
			all = append(all, cf)
		}
	}
	return all
}

func (s *Server) dynamicConfig(d dynamicSetting, broker string) config {
	cf := config{name: d.Name, value: d.Default, kind: d.kind, about: d.about, writable: true}
	if value, found := s.opts.Store.Get(d.Key); found {
		cf.value, cf.dynamic = string(value), kmsg.ConfigSourceDynamicDefaultBrokerConfig
	}
	if value, found := s.opts.Store.Get(d.keyFor(broker)); found && broker != "" {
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
	var txn logstore.Txn
	var names []string
	for _, d := range dynamicSettings(s.opts.CleanerBackoff) {
		names = append(names, d.Name)
		i := slices.IndexFunc(changes, func(ch topic.Change) bool { return ch.Name == d.Name })
		if i >= 0 && changes[i].Op != topic.Reset {
			value, err := checkDynamic(s.opts.Store, d, changes[i])
			if err != nil {
				return err
			}
			txn.Do = append(txn.Do, logstore.Put(d.keyFor(broker), []byte(value)))
		} else if i >= 0 || how.replace {
			txn.Do = append(txn.Do, logstore.Remove(d.keyFor(broker)))
		}
	}
	if slices.ContainsFunc(changes, func(ch topic.Change) bool { return !slices.Contains(names, ch.Name) }) {
		return &unfulfilledError{codeInvalidRequest, "the only broker settings that can be changed at runtime are " + strings.Join(names, ", ")}
	}
	if how.validateOnly || len(txn.Do) == 0 {
		return nil
	}
	_, err := s.opts.Store.Commit(c.conn.ctx, txn)
	return err
}

// checkDynamic returns the value to store for a change.
func checkDynamic(store *logstore.Store, d dynamicSetting, change topic.Change) (string, error) {
	value := strings.TrimSpace(change.Value)
	switch {
	case d.Name == backoffName:
		millis, err := strconv.Atoi(value)
		if err != nil || millis < backoffMin || millis > backoffMax || change.Op != topic.Set {
			return "", &unfulfilledError{codeInvalidConfig, fmt.Sprintf("%s can be set to a number from %d to %d", backoffName, backoffMin, backoffMax)}
		}
		return strconv.Itoa(millis), nil
	case change.Op != topic.Set:
		return "", &unfulfilledError{codeInvalidConfig, d.Name + " is not a list"}
	case !store.AllHaveRevision(revision.ShareDeadLetters):
		return "", &unfulfilledError{codeInvalidConfig, d.Name + " can be set once " + upgrade.Blocker(store, revision.ShareDeadLetters)}
	case d.kind == kmsg.ConfigTypeBoolean:
		if value = strings.ToLower(value); value != "true" && value != "false" {
			return "", &unfulfilledError{codeInvalidRequest, d.Name + " must be true or false"}
		}
	}
	return value, nil
}

func (s *Server) otherBroker(name string) error {
	return &unfulfilledError{codeInvalidRequest, fmt.Sprintf("this broker is %d, not %.100q; send the request to that broker", s.opts.NodeID, name)}
}

// StoredSettings returns the broker settings that clients have changed, by name.
func StoredSettings(store *logstore.Store) map[string]string {
	all := map[string]string{}
	for _, d := range dynamicSettings(time.Second) {
		if store.Count(d.Key) > 0 {
			all[d.Name] = d.Value(store)
		}
	}
	return all
}

// StoringSetting returns the operation that gives all brokers a result of StoredSettings.
func StoringSetting(store *logstore.Store, name, value string) (op logstore.Op, err error) {
	for _, d := range dynamicSettings(time.Second) {
		if d.Name == name {
			value, err = checkDynamic(store, d, topic.Change{Op: topic.Set, Name: name, Value: value})
			return logstore.Put(d.Key, []byte(value)), err
		}
	}
	return op, fmt.Errorf("the broker setting %.100q is unknown", name)
}
