package schema

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// pair is a node that takes registrations, and one behind it that checks records. Their time passes
// only while a registration waits.
type pair struct {
	*fixture
	behind *fixture
	seat   *logtest.Order // of the node behind
	passed atomic.Int64
}

func newPair(t *testing.T) *pair {
	t.Parallel()
	order := logtest.New()
	p := &pair{fixture: open(t, logstore.Options{Sequencer: order}), seat: order.Node()}
	p.behind = open(t, logstore.Options{Sequencer: p.seat})
	t.Cleanup(p.seat.Mend)
	start := time.Now()
	p.behind.r.Now = func() time.Time { return start.Add(time.Duration(p.passed.Load())) }
	p.r.After = func(d time.Duration) <-chan time.Time {
		p.passed.Add(int64(d))
		return time.After(0)
	}
	p.setLevel("", None)
	return p
}

func (p *pair) publisher() topic.SchemaCheck {
	return p.behind.r.Check("/", &topic.SchemaRule{Subject: "s", Payloads: true})
}

// addUnseen registers a version that the node behind does not hear of.
func (p *pair) addUnseen(text string) Version {
	p.must(p.behind.r.Store.CatchUp(p.t.Context()))
	p.seat.Hold()
	return p.add("s", Schema{Text: text})
}

// wantFit lets the node behind go on only when each publisher has asked the log or has a verdict.
func (p *pair) wantFit(value []byte, publishers ...topic.SchemaCheck) {
	p.t.Helper()
	verdicts := make(chan error, len(publishers))
	for _, check := range publishers {
		before := p.seat.Len() + len(verdicts)
		go func() {
			_, err := check(topic.Contents{Value: value}, true)
			verdicts <- err
		}()
		seed.Await(p.t, "the publisher asks", func() bool { return p.seat.Len()+len(verdicts) > before })
	}
	p.seat.Release()
	for range publishers {
		p.must(<-verdicts)
	}
}

func (p *pair) wantMisfit(value []byte, check topic.SchemaCheck) {
	p.t.Helper()
	if _, err := check(topic.Contents{Value: value}, true); !errors.As(err, new(*topic.ViolationError)) {
		p.t.Fatalf("%q: got %v, want a misfit", value, err)
	}
}

func TestEachPublisherWaitsForTheCatchUp(t *testing.T) {
	p := newPair(t)
	x := p.addUnseen(`"int"`)
	p.wantFit(prefixed(x.ID, "\x02"), p.publisher(), p.publisher())
}

func TestAFailedCatchUpIsNoGroundForAVerdict(t *testing.T) {
	p := newPair(t)
	x := p.addUnseen(`"int"`)
	p.seat.Isolate(&logstore.UnavailableError{Err: errors.New("no majority")})
	first := p.publisher()
	for i, check := range []topic.SchemaCheck{first, first, p.publisher()} {
		if _, err := check(topic.Contents{Value: prefixed(x.ID, "\x02")}, true); !errors.As(err, new(*logstore.UnavailableError)) {
			t.Errorf("attempt %d: got %v, want the store's error", i, err)
		}
	}
}

func TestARecordFitsOnceItsVersionIsRegistered(t *testing.T) {
	for name, value := range map[string][]byte{"bare": []byte("\x02a"), "named": prefixed(2, "\x02a")} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t)
			p.add("s", Schema{Text: `"boolean"`})
			p.must(p.behind.r.Store.CatchUp(t.Context()))
			refused := p.publisher()
			p.wantMisfit(value, refused)
			p.addUnseen(`"string"`)
			p.wantFit(value, refused, p.publisher())
		})
	}
}

func TestAFloodOfViolationsSharesACatchUp(t *testing.T) {
	p := newPair(t)
	p.add("s", Schema{Text: `"boolean"`})
	p.must(p.behind.r.Store.CatchUp(t.Context()))
	before, batch := p.seat.Len(), p.publisher()
	for range 100 {
		p.wantMisfit([]byte("bare"), p.publisher())
	}
	for id := range 100 {
		p.wantMisfit(prefixed(1000+id, ""), batch)
	}
	if asked := p.seat.Len() - before; asked != 2 {
		t.Errorf("the node has asked %d times, want once for the bare bodies and once for the batch", asked)
	}
}
