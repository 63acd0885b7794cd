package group

import (
	"context"
	"slices"
	"sync"
)

// A client that times out on a commit retries it on another connection, and continues with later
// offsets. The first commit may still be waiting here, or be retried after a conflict, and would
// then overwrite them. A commit therefore waits until the earlier commits of its partitions have
// ended: each is then ordered, has failed, or is fenced by the next write of the head (drawOwner).
//
// Commits of other partitions do not wait, so the members of a group still share their round trips
// through the replicated log. No commit waits for another's sync.

type commitKey struct {
	group     groupName
	partition TopicPartition
}

// commitOrder lists the commits in progress for each committed offset, in order of arrival.
type commitOrder struct {
	mu    sync.Mutex
	byKey map[commitKey][]*commitPlace
}

// commitPlace is one commit's position in the lists of all its keys.
type commitPlace struct {
	keys    []commitKey
	blocked int           // number of lists in which another commit is first; guarded by commitOrder.mu
	first   chan struct{} // closed when blocked is 0
}

// enter queues a commit behind the others that write the same offsets. The caller must call leave.
func (o *commitOrder) enter(n groupName, bookmarks []Bookmark) *commitPlace {
	p := &commitPlace{keys: make([]commitKey, 0, len(bookmarks)), first: make(chan struct{})}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.byKey == nil {
		o.byKey = map[commitKey][]*commitPlace{}
	}
	for _, b := range bookmarks {
		key := commitKey{n, b.TopicPartition}
		list := o.byKey[key]
		if len(list) > 0 {
			if list[len(list)-1] == p { // the request names the partition twice
				continue
			}
			p.blocked++
		}
		o.byKey[key], p.keys = append(list, p), append(p.keys, key)
	}
	if p.blocked == 0 {
		close(p.first)
	}
	return p
}

// await returns nil when the earlier commits have left, or the context's error.
func (p *commitPlace) await(ctx context.Context) error {
	select {
	case <-p.first:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// leave removes a commit from its lists, whether or not its turn has come.
func (o *commitOrder) leave(p *commitPlace) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, key := range p.keys {
		i := slices.Index(o.byKey[key], p)
		rest := slices.Delete(o.byKey[key], i, i+1)
		if len(rest) == 0 {
			delete(o.byKey, key)
			continue
		}
		o.byKey[key] = rest
		if i == 0 {
			rest[0].blocked--
			if rest[0].blocked == 0 {
				close(rest[0].first)
			}
		}
	}
}
