// Package prefix scans, watches and deletes arbitrarily large sets of keys with a common prefix.
package prefix

import (
	"context"

	"github.com/polylog-broker/polylog/logstore"
)

// stepBytes keeps a transaction small enough to be accepted on a full disk.
const stepBytes = 32 << 10

// Remove removes the keys with a prefix, in steps that are each conditional on the argument "only".
// It does not wait for the disk. If also is set, it returns a further operation for the value of
// each key.
func Remove(ctx context.Context, s *logstore.Store, prefix string, only logstore.Condition, also func(value []byte) []logstore.Op) error {
	const opBytes = 64 // overhead per operation, in addition to the key
	for {
		txn, bytes := logstore.Txn{If: []logstore.Condition{only}, Wait: logstore.Relaxed, FreesSpace: true}, 0
		s.Scan(prefix, func(key string, value []byte) bool {
			txn.Do = append(txn.Do, logstore.Remove(key))
			if also != nil {
				txn.If = append(txn.If, logstore.KeyIs(key, value))
				txn.Do = append(txn.Do, also(value)...)
			}
			bytes += opBytes + len(key)
			return bytes < stepBytes
		})
		if len(txn.Do) == 0 {
			return nil
		}
		if _, err := s.Commit(ctx, txn); err != nil {
			return err
		}
	}
}
