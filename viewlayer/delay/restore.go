package delay

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/overdue"
)

// NoteRestore flags the delayed messages of a restored log as redelivered if they are due by now,
// because consumers may have processed them after the backup.
func NoteRestore(ctx context.Context, store *logstore.Store, now time.Time) error {
	_, err := store.Commit(ctx, logstore.Txn{Do: []logstore.Op{overdue.Period{Restored: now.UnixMilli()}.Put()}})
	return err
}

// noteOverdue records the step's time if its earliest message was due before the last restore.
func (st *step) noteOverdue(earliestDue, now int64) {
	if p := overdue.Read(st.store); p.Restored > 0 && earliestDue <= p.Restored {
		st.txn.Do = append(st.txn.Do, p.Including(now).Put())
	}
}
