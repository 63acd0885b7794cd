package topic

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
)

// Operation is what a Change does to its setting. The numbers are Kafka's (KIP-339).
type Operation int8

const (
	// Set gives the setting the value.
	Set Operation = iota
	// Reset returns the setting to its default.
	Reset
	// Append adds items to a list.
	Append
	// Subtract removes items from a list.
	Subtract
)

// Change is one change to a topic's configuration.
type Change struct {
	Op          Operation
	Name, Value string
}

// Altered returns the configuration that the topic would have after the changes, or a *ConfigError.
func (t *Topic) Altered(changes []Change) (map[string]string, error) {
	config := map[string]string{}
	maps.Copy(config, t.Config)
	for _, c := range changes {
		s, err := findSetting(c.Name, c.Value)
		switch {
		case err != nil:
			return nil, err
		case c.Op == Set:
			config[c.Name] = c.Value
		case c.Op == Reset:
			delete(config, c.Name)
		case s.Values.Type != List:
			return nil, &ConfigError{c.Name, c.Value, "only a list can be appended to or subtracted from"}
		default:
			list, set := config[c.Name]
			if !set {
				list = s.Default
			}
			config[c.Name] = c.applyTo(list)
		}
	}
	return ParseConfig(config)
}

// applyTo returns the list with the change's items appended or subtracted, each item once.
func (c Change) applyTo(list string) string {
	items, drop := splitList(list), map[string]bool{"": true}
	for _, item := range splitList(c.Value) {
		if c.Op == Append {
			items = append(items, item)
		} else {
			drop[item] = true
		}
	}
	return strings.Join(slices.DeleteFunc(items, func(item string) bool {
		dropped := drop[item]
		drop[item] = true
		return dropped
	}), ",")
}

// Alter applies all the changes or none, durably. Concurrent changes to other settings are kept.
// The error is a *ConfigError, an *UnknownError if the topic is gone, or the store's.
func (c *Catalog) Alter(ctx context.Context, t *Topic, changes []Change) (err error) {
	for {
		altered := *t
		if altered.Config, err = t.Altered(changes); err != nil {
			return err
		}
		put := logstore.Put(t.key, altered.encode(len(t.Shards)))
		if _, err = c.store.Commit(ctx, logstore.Txn{If: []logstore.Condition{t.Unchanged()}, Do: []logstore.Op{put}}); err == nil {
			return nil
		}
		if !errors.Is(err, logstore.ErrConflict) {
			return fmt.Errorf("changing the settings of topic '%s': %w", t.Name, err)
		}
		if t, err = c.current(t); err != nil {
			return err
		}
	}
}

// current returns the topic with its present settings, or an *UnknownError if it was deleted.
func (c *Catalog) current(t *Topic) (*Topic, error) {
	now, err := c.Find(t.Namespace, t.Name)
	if err == nil && now.ID != t.ID {
		return nil, &UnknownError{t.Namespace, t.Name}
	}
	return now, err
}
