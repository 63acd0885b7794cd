package tier

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/bucketretry"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
)

// rationed is a bucket that deletes a number of objects in each second, and refuses the others.
type rationed struct {
	bucket.Bucket
	allowed int

	mu   sync.Mutex
	used map[int64]int // by the second
}

func (b *rationed) Delete(ctx context.Context, name string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	second := time.Now().Unix()
	if b.used[second]++; b.used[second] > b.allowed {
		return &bucket.Error{Op: "delete", Name: name, Err: bucket.ErrThrottled}
	}
	return b.Bucket.Delete(ctx, name)
}

func fillBucket(t *testing.T, b bucket.Bucket, objects int) (names []string) {
	for i := range objects {
		names = append(names, fmt.Sprint("packs/", i))
		if err := b.Put(t.Context(), names[i], nil); err != nil {
			t.Fatal(err)
		}
	}
	return names
}

func TestDeletionsUseTheAllowanceOfAStore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := &rationed{Bucket: buckettest.NewMemory(), allowed: 20, used: map[int64]int{}}
		o, names, began := &Owner{bucket: bucketretry.New(b, time.After)}, fillBucket(t, b, 1000), time.Now()
		err := o.removeAll(t.Context(), names)
		if left, took := len(buckettest.Sizes(t, b, "")), time.Since(began); err != nil || left > 0 || took > 75*time.Second {
			t.Errorf("%d objects are left after %v: %v", left, took, err)
		}

		b.allowed, began = 0, time.Now()
		if err := o.removeAll(t.Context(), names); !errors.Is(err, bucket.ErrThrottled) || time.Since(began) > requestLimit {
			t.Errorf("a store that deletes nothing is given up after %v: %v", time.Since(began), err)
		}
	})
}

// batching is a bucket that deletes a number of batches, and fails the others.
type batching struct {
	*buckettest.Faulty
	memory  bucket.Bucket
	batches int
}

func (b *batching) DeleteBatch(ctx context.Context, names []string) (err error) {
	if b.batches--; b.batches < 0 {
		return buckettest.ErrInjected
	}
	for _, name := range names {
		err = errors.Join(err, b.memory.Delete(ctx, name))
	}
	return err
}

func TestObjectsAreDeletedInBatchesWhereThatWorks(t *testing.T) {
	t.Parallel()
	for batches, singles := range map[int]int{3: 0, 2: 500, 0: 2500} {
		memory := buckettest.NewMemory()
		b := &batching{buckettest.NewFaulty(memory), memory, batches}
		err := (&Owner{bucket: bucket.NewMetered(b)}).removeAll(t.Context(), fillBucket(t, b, 2500))
		if left := len(buckettest.Sizes(t, b, "")); err != nil || left > 0 || b.Calls(buckettest.Delete) != singles {
			t.Errorf("with %d batches, %d objects are left after %d single requests: %v", batches, left, b.Calls(buckettest.Delete), err)
		}
	}
}

// refusingOne is a bucket that refuses the first name of each full batch.
type refusingOne struct {
	batching
	refusal error
	names   int // of all requests
}

func (b *refusingOne) DeleteBatch(ctx context.Context, names []string) error {
	if b.names += len(names); len(names) < deleteBatch {
		return b.batching.DeleteBatch(ctx, names)
	}
	return errors.Join(b.batching.DeleteBatch(ctx, names[1:]), &bucket.PartialError{Left: names[:1], Err: b.refusal})
}

func TestOnlyTheRefusedNamesOfABatchAreRepeated(t *testing.T) {
	t.Parallel()
	for refusal, singles := range map[error]int{bucket.ErrThrottled: 0, bucket.ErrDenied: 2} {
		synctest.Test(t, func(t *testing.T) {
			memory := buckettest.NewMemory()
			b := &refusingOne{batching: batching{buckettest.NewFaulty(memory), memory, 100}, refusal: refusal}
			err := (&Owner{bucket: bucketretry.New(b, time.After)}).removeAll(t.Context(), fillBucket(t, b, 2500))
			if left, got := len(buckettest.Sizes(t, b, "")), b.Calls(buckettest.Delete); err != nil || left > 0 || got != singles || b.names+got != 2502 {
				t.Errorf("after %v, %d objects are left; batches had %d names, and %d went singly: %v", refusal, left, b.names, got, err)
			}
		})
	}
}
