package policy

import (
	"context"
	"errors"
	"time"
)

// finishPause is the time between two rounds of a Finisher.
const finishPause = 2 * time.Second

// Finisher applies the changes that their callers have not finished, because a node failed or a
// client went away. One node of a cluster runs it; running two at once is safe. A Finisher belongs
// to one goroutine.
type Finisher struct {
	t    *Table
	seen map[string]bool // what was due in the last round
}

// NewFinisher returns a Finisher for all vhosts.
func (t *Table) NewFinisher() *Finisher { return &Finisher{t: t} }

// Round applies the changes that were already due in the round before, and returns the pause before
// the next round. Most changes are finished by their callers before then.
func (f *Finisher) Round(ctx context.Context) (pause time.Duration, err error) {
	earlier := f.seen
	f.seen = f.t.due()
	for vhost := range f.seen {
		if earlier[vhost] {
			err = errors.Join(err, f.t.Apply(ctx, vhost))
		}
	}
	return finishPause, err
}

// due returns the vhosts with changes that have not been applied.
func (t *Table) due() map[string]bool {
	due := map[string]bool{}
	for _, e := range t.scan(duePrefix, "") {
		vhost, _ := cutSized(e.id)
		due[vhost] = true
	}
	return due
}
