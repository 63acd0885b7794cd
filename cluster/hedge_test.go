package cluster

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/polylog-broker/polylog/e2e/sim"
)

// slowJetStream makes consumers after a delay, also for a client that has stopped waiting.
type slowJetStream struct {
	jetstream.JetStream
	delay time.Duration

	mu        sync.Mutex
	consumers map[string]bool
}

type namedConsumer struct {
	jetstream.Consumer
	name string
}

func (c namedConsumer) CachedInfo() *jetstream.ConsumerInfo {
	return &jetstream.ConsumerInfo{Name: c.name}
}

func (js *slowJetStream) CreateConsumer(ctx context.Context, _ string, c jetstream.ConsumerConfig) (jetstream.Consumer, error) {
	js.mu.Lock()
	js.consumers[c.Name] = true
	js.mu.Unlock()
	select {
	case <-time.After(js.delay):
		return namedConsumer{name: c.Name}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (js *slowJetStream) remove(name string) {
	js.mu.Lock()
	defer js.mu.Unlock()
	delete(js.consumers, name)
}

func TestASlowJetStreamGivesOneConsumerAndKeepsNoOther(t *testing.T) {
	t.Parallel()
	for delay, want := range map[time.Duration]int{1500 * time.Millisecond: 1, 15 * time.Second: 1, time.Hour: 0} {
		synctest.Test(t, func(t *testing.T) {
			js := &slowJetStream{delay: delay, consumers: map[string]bool{}}
			r := &replicatedLog{o: &Options{}, b: &natsServer{}, s: &stream{js: js}, removeConsumer: js.remove}
			err := context.DeadlineExceeded
			for try := 0; try < 3 && errors.Is(err, context.DeadlineExceeded); try++ {
				_, err = r.placeConsumer(t.Context(), 1)
			}
			time.Sleep(2 * answerLimit)
			js.mu.Lock()
			defer js.mu.Unlock()
			if (err == nil) != (want == 1) || len(js.consumers) != want {
				t.Errorf("with answers after %v: error %v and %d consumers, want %d", delay, err, len(js.consumers), want)
			}
		})
	}
}

func TestARequestIsRepeatedOnceASlowDiskTurnsOutToHang(t *testing.T) {
	t.Parallel()
	for waited, want := range map[time.Duration]time.Duration{
		7 * time.Second: apiRetryInterval + 5*time.Second*syncsPerQuery, // it stays slow
		8 * time.Second: 3 * time.Second,
	} {
		synctest.Test(t, func(t *testing.T) {
			disks, began := &slowDisks{hangsAfter: 8 * time.Second}, time.Now()
			disks.note("n3", 5*time.Second)
			for at := 3 * time.Second; at < 30*time.Second; at += 3 * time.Second {
				defer time.AfterFunc(at, func() { disks.note("n3", waited) }).Stop()
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			_, err := query(ctx, disks, func(ctx context.Context) (int, error) {
				if time.Since(began) == 0 { // JetStream has no leader
					<-ctx.Done()
				}
				return 0, ctx.Err()
			})
			if took := time.Since(began); err != nil || took < want || took > want+beatEvery {
				t.Errorf("after a sync of %v: error %v after %v, want none after %v", waited, err, took, want)
			}
		})
	}
}

func TestAStretchedWaitDoesNotUseUpTheLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		disks, elected := &slowDisks{hangsAfter: 8 * time.Second}, time.Now().Add(8*time.Second)
		disks.note("n3", time.Second)
		time.AfterFunc(7*time.Second, func() { disks.note("n3", 8*time.Second) })
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		_, err := query(ctx, disks, func(ctx context.Context) (int, error) {
			if time.Now().Before(elected) {
				<-ctx.Done()
			}
			return 0, ctx.Err()
		})
		must(t, err)
	})
}

func TestAQueryOutlastsAnElectionAndASlowAnswer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		elected := time.Now().Add(time.Second)
		_, err := query(t.Context(), nil, func(ctx context.Context) (int, error) {
			answered := time.After(3 * time.Second)
			if time.Now().Before(elected) {
				answered = nil
			}
			select {
			case <-answered:
				return 1, nil
			case <-ctx.Done():
				return 0, ctx.Err()
			}
		})
		must(t, err)
	})
}

func TestRecoveryIsAdvisedOnlyWithoutAMajority(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	o := &c.nodes[0].p.o
	c.await("no advice while all nodes run", func() bool { return !strings.Contains(o.timeoutCause(t.Context()), recoverAdvice) })
	c.nodes[1].stop()
	c.nodes[2].stop()
	c.await("the advice", func() bool { return strings.Contains(o.timeoutCause(t.Context()), recoverAdvice) })
}

func TestAConsumerIsSoonAskedForAgainWhileAMemberIsMissed(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		pace   pace
		misses bool
		want   time.Duration
	}{
		{pace{}, false, time.Second},
		{pace{}, true, beatEvery},
		{pace{timeouts: 1}, true, 1250 * time.Millisecond},
		{pace{roundTrip: time.Second, measured: time.Now()}, true, 2 * time.Second},
	} {
		if every, _ := c.pace.waits(c.misses); every != c.want {
			t.Errorf("%+v: the request is repeated after %v", c, every)
		}
	}
}
