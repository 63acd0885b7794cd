package topic

import (
	"context"
	"encoding/binary"
	"errors"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

// A Kafka client that subscribes by pattern, or to a missing topic, finds a new queue only at its
// next metadata refresh. The broker cannot tell which queues the client wants. So a key holds the
// time at which any client of the namespace last looked for topics, in Unix milliseconds, and the
// queues that are declared soon afterwards begin with a reader mark.

const (
	searchedPrefix = "searched/"
	// byName follows the namespace in a second key. Only a client that asks by name finds an
	// auto-delete queue, so lists of topics do not make those queues keep records.
	byName = "\x00"
)

// NoteMissingTopic is like NoteTopicSearch, for a client that has asked for a topic by name.
func (c *Catalog) NoteMissingTopic(ctx context.Context, namespace string) {
	c.NoteTopicSearch(ctx, namespace+byName)
}

// NoteTopicSearch records that a client may read queues that do not exist yet. It writes at most
// ten times within the discovery time. It cannot fail, because clients need metadata most during an
// outage. StoreReliances repeats a failed write.
func (c *Catalog) NoteTopicSearch(ctx context.Context, namespace string) {
	if c.discoveryTime <= 0 || c.isRecent(searchedPrefix+namespace, c.discoveryTime/10) || !c.MarksReaders() {
		return
	}
	if _, isPending := c.reliances.searched.Load(namespace); isPending {
		return // the log has just failed to respond, and would delay this client too
	}
	ctx, cancel := context.WithTimeout(ctx, markWait)
	defer cancel()
	if c.store.Available() != nil || c.storeTopicSearch(ctx, namespace) != nil {
		c.reliances.searched.Store(namespace, true)
	}
}

func (c *Catalog) storeTopicSearch(ctx context.Context, namespace string) error {
	put := logstore.Put(searchedPrefix+namespace, binary.AppendVarint(nil, c.now().UnixMilli()))
	_, err := c.store.Commit(ctx, logstore.Txn{Do: []logstore.Op{put}, Wait: logstore.Relaxed, FreesSpace: true})
	return err
}

func (c *Catalog) storeNotedSearches(ctx context.Context) error {
	for namespace := range c.reliances.searched.Range {
		if err := c.storeTopicSearch(ctx, namespace.(string)); err != nil {
			return err
		}
		c.reliances.searched.Delete(namespace)
	}
	return nil
}

// IsSearched reports whether a client of any node has made a search within the discovery time that
// could find a new topic. No client knows a name in advance that the broker has chosen.
func (c *Catalog) IsSearched(t *Topic) bool {
	key, isServerNamed := searchedPrefix+t.Namespace, strings.HasPrefix(t.Name, "amq.")
	return !t.Hidden && c.isRecent(key, c.discoveryTime) || !isServerNamed && c.isRecent(key+byName, c.discoveryTime)
}

func (c *Catalog) isRecent(key string, within time.Duration) bool {
	value, _ := c.store.Get(key)
	at, n := binary.Varint(value)
	return n > 0 && c.now().Sub(time.UnixMilli(at)) < within
}

// ForgetTopicSearches removes the keys of NoteTopicSearch that have expired.
func (c *Catalog) ForgetTopicSearches(ctx context.Context) error {
	var keys []string
	c.store.Scan(searchedPrefix, func(key string, _ []byte) bool {
		keys = append(keys, key)
		return true
	})
	for _, key := range keys {
		if value, ok := c.store.Get(key); ok && !c.isRecent(key, c.discoveryTime) {
			_, err := c.store.Commit(ctx, logstore.Txn{
				If: []logstore.Condition{logstore.KeyIs(key, value)}, Do: []logstore.Op{logstore.Remove(key)},
				Wait: logstore.Relaxed, FreesSpace: true,
			})
			if err != nil && !errors.Is(err, logstore.ErrConflict) {
				return err
			}
		}
	}
	return nil
}
