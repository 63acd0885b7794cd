package queue

import (
	"testing"
	"time"
)

func TestARenewalKeepsAQueueAndIsNoUseByAClient(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", argExpires, 1000)
	s.declare("plain")
	if expires, stamp := s.v.UseStamp(s.find("plain").t); expires != 0 || stamp != "" {
		t.Errorf("a plain queue expires after %v, and has the stamp %q", expires, stamp)
	}
	q, e, seen := s.find("q").t, s.v.NewExpirer(), map[string]bool{}
	for _, use := range []func(){
		func() {},
		func() { s.declare("q", argExpires, 1000) },
		func() { s.tryGet("q", s.holder("h")) },
		func() { s.check(s.consume("q", s.holder("h"), newSink(1), false).Cancel(t.Context())) },
	} {
		use()
		_, used := s.v.UseStamp(q)
		if seen[used] {
			t.Fatalf("use %d leaves an old stamp", len(seen))
		}
		seen[used] = true
		for range 2 {
			_, err := s.v.Renew(t.Context(), q)
			s.check(err)
			s.expireAfter(e, 0)
			s.expireAfter(e, 999)
			s.expectQueue("q", true)
			if expires, stamp := s.v.UseStamp(q); expires != time.Second || stamp != used {
				t.Fatalf("after a renewal it expires after %v, and its stamp %s has become %s", expires, used, stamp)
			}
		}
	}
	s.expireAfter(e, 1)
	s.expectQueue("q", false)
	if _, err := s.v.Renew(t.Context(), q); err == nil {
		t.Error("a deleted queue is renewed")
	}
	s.expectNoUseKeys()
}
