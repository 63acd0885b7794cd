package recent

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// scene has nodes that share a log and a clock.
type scene struct {
	*testing.T
	store   *logstore.Store
	now     time.Time
	missing string // a vhost or exchange
	offline string // a node
	topic   string // the only one
}

func newScene(t *testing.T) *scene {
	t.Parallel()
	store, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem()})
	s := &scene{T: t, store: store, now: time.Unix(1e9, 0)}
	s.must(err)
	t.Cleanup(func() { s.must(store.Close()) })
	return s
}

func (s *scene) must(err error) {
	if err != nil {
		s.Helper()
		s.Fatal(err)
	}
}

func (s *scene) start(node string, eraseAfter time.Duration) *Memory {
	m := New(s.store, func() time.Time { return s.now }, node, eraseAfter)
	s.save(m)
	return m
}

// save reports whether anything was written.
func (s *scene) save(m *Memory) bool {
	before := s.store.LastSeq()
	_, err := m.Save(s.Context(), Surroundings{
		HasVhost:    func(name string) bool { return name != s.missing },
		HasExchange: func(_, name string) bool { return name != s.missing },
		HasTopic:    func(_, name string) bool { return name == s.topic },
		Replaces:    func(node string) bool { return node == s.offline },
	})
	s.must(err)
	return s.store.LastSeq() > before
}

func publish(m *Memory, exchange, key, contentType string) {
	b := m.Begin("v", []byte(exchange))
	b.Note([]byte(key), []byte(contentType), func() string { return "ann" })
}

func (s *scene) expect(all []Publish, want string) {
	s.Helper()
	var got []string
	for _, p := range all {
		got = append(got, fmt.Sprintf("%s %s %s %s %v", p.Exchange, p.Key, p.User, p.ContentType, s.now.Sub(time.Unix(p.Last, 0))))
	}
	if strings.Join(got, "; ") != want {
		s.Errorf("remembered are %q, want %q", got, want)
	}
}

func TestFullMemoryEvictsNothing(t *testing.T) {
	s := newScene(t)
	m := s.start("a", 0)
	for i := range 50 * 300 {
		publish(m, fmt.Sprint("x", i/300), fmt.Sprintf("%03d", i%300), "json")
	}
	s.save(m)
	keys, omitted := map[string]int{}, 0
	for _, p := range s.start("a", 0).Own("v") {
		if p.Omitted {
			omitted++
		} else if keys[p.Exchange]++; string(p.Key) >= fmt.Sprintf("%03d", keysMax) {
			t.Fatalf("the late key %s has found room", p.Key)
		}
	}
	if omitted != 50 || len(keys) != 40 || keys["x0"] != keysMax || keys["x39"] != totalMax%keysMax {
		t.Errorf("%d exchanges are incomplete, and the keys are %v", omitted, keys)
	}
	s.missing, s.topic = "x0", "x0"
	s.save(m)
	if publish(m, "new", "k", ""); m.total.Load() != totalMax-keysMax+1 {
		t.Errorf("a deleted exchange has made no room: %d keys", m.total.Load())
	}
}

func TestSnapshotsInformOtherNodesAndOutlastRestarts(t *testing.T) {
	s := newScene(t)
	a, b := s.start("a", 0), s.start("b", 0)
	publish(a, "x", "k\xff", "")
	publish(a, "x", "k\xff", "json")
	s.save(a)
	s.now = s.now.Add(time.Minute)
	if publish(a, "x", "k\xff", "json"); s.save(a) {
		t.Error("a newer time alone is stored at once")
	}
	s.expect(b.All("v"), "x k\xff ann json 1m0s")
	s.expect(b.All("v", a.Own("v")...), "x k\xff ann json 0s")
	s.expect(b.All("other"), "")
	s.now = s.now.Add(refreshMax)
	publish(a, "x", "k\xff", "xml")
	s.save(a)
	s.now = s.now.Add(lifeMax)
	s.expect(s.start("a", 0).Own(""), "x k\xff ann xml 168h0m0s")

	s.now, s.offline = s.now.Add(time.Second), "a"
	s.expect(a.All(""), "")
	if s.save(b); s.store.Count(snapshotPrefix) > 0 {
		t.Error("the snapshot of an offline node does not expire")
	}
}

func TestKeysObeyTheErasureDeadline(t *testing.T) {
	s := newScene(t)
	m := s.start("a", 8*time.Hour)
	publish(m, "x", "k", "")
	for _, want := range []int{1, 1, 0} {
		if s.save(m); s.store.Count(snapshotPrefix) != want {
			t.Errorf("at %v, want %d snapshots", s.now, want)
		}
		s.now = s.now.Add(time.Hour)
	}
	s.expect(m.All(""), "x k ann  3h0m0s")
	s.now = s.now.Add(6 * time.Hour)
	if s.save(m); len(m.exchanges) > 0 || m.total.Load() != 0 {
		t.Error("the key is still in memory")
	}
}

func TestDeletedExchangeIsRememberedOnlyForATopicOfItsNameOrKey(t *testing.T) {
	s := newScene(t)
	m := s.start("a", 0)
	publish(m, "x", "k", "")
	s.missing = "x"
	for _, s.topic = range []string{"x", "k"} {
		s.save(m)
		s.expect(m.All(""), "x k ann  0s")
	}
	s.topic = "other"
	if s.save(m); len(m.exchanges) > 0 || s.store.Count(snapshotPrefix) > 0 {
		t.Errorf("these are left: %v", m.All(""))
	}
}

func TestDeletedVhostLeavesNoKeys(t *testing.T) {
	s := newScene(t)
	m := s.start("a", 0)
	publish(m, "x", "k", "")
	s.save(m)
	s.must(m.DeleteVhost(t.Context(), "v", logstore.KeyAbsent("-")))
	s.expect(m.All(""), "")
	publish(m, "x", "late", "")
	s.missing = "v"
	s.save(m)
	s.expect(m.All(""), "")
}

func TestAFullVhostLeavesRoomForOthers(t *testing.T) {
	s := newScene(t)
	m := s.start("a", 0)
	fill := func(vhost string) (remembered int) {
		for i := range totalMax + 500 {
			b := m.Begin(vhost, fmt.Append(nil, "x", i/100))
			b.Note(fmt.Append(nil, i), nil, func() string { return "" })
		}
		for _, p := range m.Own(vhost) {
			if !p.Omitted {
				remembered++
			}
		}
		return remembered
	}
	if first, second := fill("v"), fill("w"); first != totalMax || second != vhostShare {
		t.Errorf("the vhosts have %d and %d keys", first, second)
	}
	s.save(m)
	if m.Forget("w"); fill("w") != vhostShare || fill("v") != totalMax {
		t.Error("a sweep has changed the shares")
	}
}
