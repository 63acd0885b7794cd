package topic

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestTopicsThatAnotherNodeDeletesAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		var last ID
		o := Options{Store: store, Now: time.Now, NewID: func() ID { last[0]++; return last }}
		here, elsewhere := Open(o), Open(o)
		comeAndGo := func(name string) {
			made, err := elsewhere.Create(t.Context(), Spec{Namespace: "/", Name: name, Partitions: 1})
			if err != nil {
				t.Fatal(err)
			}
			if _, err = here.Find("/", name); err != nil || elsewhere.Delete(t.Context(), made) != nil {
				t.Fatal("finding or deleting failed:", err)
			}
		}
		comeAndGo("while it was not following")
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go here.FollowCreations(ctx, func(*Topic) {})
		synctest.Wait()
		comeAndGo("while it follows")
		if synctest.Wait(); len(here.known) > 0 {
			t.Errorf("it still knows %v", here.known)
		}
	})
}
