package topic

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
)

// An import copies records from another broker to the offsets that they had there. Its keys outlive
// it, so that a repeated command knows the topic, and are deleted with the topic.

const importPrefix = "import/"

// ImportError means that a topic cannot be imported into, or accepts writes only from an import.
type ImportError struct{ Name, Reason string }

func (e *ImportError) Error() string { return fmt.Sprintf("topic '%s' %s", e.Name, e.Reason) }

// CheckWritable returns an *ImportError while an import decides the topic's offsets.
func (t *Topic) CheckWritable() error {
	if t.Importing {
		return &ImportError{t.Name, "is being imported, and takes other messages after `polylog import ... -finish`"}
	}
	return nil
}

func (t *Topic) sourceKey() string { return importPrefix + string(t.ID[:]) }

// ImportKey returns the key in which package publish notes how far a partition is imported.
func (t *Topic) ImportKey(partition int) string {
	return string(binary.BigEndian.AppendUint32([]byte(t.sourceKey()), uint32(partition)))
}

// AwaitedGroupsPrefix begins the keys of the groups that wait for their imported offsets.
func (t *Topic) AwaitedGroupsPrefix() string { return t.sourceKey() + "awaited/" }

// ImportSource returns what a topic is or was imported from, or "".
func (c *Catalog) ImportSource(t *Topic) string {
	source, _ := c.store.Get(t.sourceKey())
	return string(source)
}

// WasImported reports whether the topic's import has ended. It reads no key.
func (t *Topic) WasImported() bool { return t.hasSource && !t.Importing }

// HasWayBack reports whether the topic's new records are written to the broker that it came from.
func (t *Topic) HasWayBack() bool {
	c := t.Catalog()
	return t.WasImported() && c != nil && c.hasWayBack != nil && c.hasWayBack(t.Namespace, c.ImportSource(t))
}

// CheckImport returns an *ImportError unless a topic is unused, or was imported from this source.
func (c *Catalog) CheckImport(t *Topic, source string) error {
	switch earlier := c.ImportSource(t); {
	case earlier == source:
		return nil
	case earlier != "":
		return &ImportError{t.Name, fmt.Sprintf("was imported from another source (%s)", earlier)}
	case t.IsReadOnly():
		return &ImportError{t.Name, "has a name of the broker's own"}
	case t.Hidden || t.IsQueue():
		return &ImportError{t.Name, "is a queue here"}
	case t.captures:
		return &ImportError{t.Name, "is a capture topic here"}
	}
	for _, sh := range t.Shards {
		if next, err := c.store.Next(sh); err != nil {
			return err
		} else if next > 0 {
			return &ImportError{t.Name, "exists here, and has had other records"}
		}
	}
	return nil
}

// BeginImport closes an unused topic to all other writers, durably. It does nothing if the topic is
// or was imported from this source. The error matches logstore.ErrConflict if the topic has
// changed.
func (c *Catalog) BeginImport(ctx context.Context, t *Topic, source string) error {
	if err := c.CheckImport(t, source); err != nil || c.ImportSource(t) == source {
		return err
	}
	return c.markImporting(ctx, t, true, logstore.Put(t.sourceKey(), []byte(source)))
}

// EndImport opens a topic to all writers, durably, and ends the wait of its groups. The error
// matches logstore.ErrConflict if the topic has changed.
func (c *Catalog) EndImport(ctx context.Context, t *Topic) error {
	return c.markImporting(ctx, t, false, c.removingKeys(nil, t.AwaitedGroupsPrefix())...)
}

// ResumeImport closes a topic whose import has ended to all other writers again, durably. The error
// matches logstore.ErrConflict if the topic has changed.
func (c *Catalog) ResumeImport(ctx context.Context, t *Topic) error {
	return c.markImporting(ctx, t, true)
}

func (c *Catalog) markImporting(ctx context.Context, t *Topic, importing bool, also ...logstore.Op) error {
	marked := *t
	marked.Importing, marked.Implicit = importing, Explicit // so that no queue adopts the topic
	_, err := c.store.Commit(ctx, logstore.Txn{
		If: []logstore.Condition{t.Unchanged()}, Do: append(also, logstore.Put(t.key, marked.encode(len(t.Shards)))), FreesSpace: true,
	})
	c.changed(t)
	return err
}

// forgetImport appends the operations that remove the keys of a topic's import. A queue has no
// source, and only the key of its first partition.
func (c *Catalog) forgetImport(ops []logstore.Op, t *Topic) []logstore.Op {
	return c.removingKeys(ops, t.sourceKey())
}

func (c *Catalog) removingKeys(ops []logstore.Op, prefix string) []logstore.Op {
	c.store.Scan(prefix, func(key string, _ []byte) bool {
		ops = append(ops, logstore.Remove(key))
		return true
	})
	return ops
}
