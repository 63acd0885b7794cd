package queue

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// NoteImport counts an import as a use of a queue, and returns for how long the queue may now be
// unused, or 0 for ever. An import repeats the call within that time, so the queue outlives it.
func (v *View) NoteImport(ctx context.Context, t *topic.Topic) (expires time.Duration, err error) {
	q, err := v.queue(t)
	if err != nil {
		return 0, err
	}
	return q.rules().expires, q.noteUse(ctx)
}
