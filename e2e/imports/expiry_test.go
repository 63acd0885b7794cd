package imports_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

const joinedExpiry = 8 * time.Second

var expiring = amqp.Table{"x-expires": joinedExpiry.Milliseconds()}

// joinedSides are two brokers whose vhost shop a command joins.
type joinedSides struct {
	t           *testing.T
	source, b   *harness.Broker
	there, here rabbitSide
}

func newJoinedSides(t *testing.T, queues map[string]amqp.Table) joinedSides {
	source, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{})
	j := joinedSides{t, source, b, rabbitSide{t, source.AMQP, source.HTTP}, rabbitSide{t, b.AMQP, b.HTTP}}
	j.there.furnish(queues)
	return j
}

func (j joinedSides) join(flags string) (stop func()) {
	run := j.there.follow(j.b, "-both "+flags)
	run.soonSays(j.t, "both sides are joined")
	return func() {
		run.cancel()
		run.ends(j.t, 0)
	}
}

// forPeriods does something a little more often than a queue expires. Time is simulated.
func forPeriods(n int, do func()) {
	for range n {
		do()
		time.Sleep(joinedExpiry * 9 / 10)
	}
}

// awaitQueues asks the API, which is no use of a queue.
func (s rabbitSide) awaitQueues(want bool, names ...string) {
	s.t.Helper()
	must(s.t, harness.Await(12*joinedExpiry, "the queues", func() (err error) {
		for _, name := range names {
			if has := s.get("queues/shop/"+name, new(any)) == nil; has != want {
				err = errors.Join(err, fmt.Errorf("%s exists at %s: %t", name, s.http, has))
			}
		}
		if err != nil {
			time.Sleep(time.Second)
		}
		return err
	}))
}

func TestAQueueThatOneSideUsesExpiresOnNeither(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	names := []string{"declared-there", "declared-here", "polled-there", "polled-here", "unused"}
	queues := map[string]amqp.Table{}
	for _, name := range names {
		queues[name] = expiring
	}
	j := newJoinedSides(t, queues)
	defer j.join("-here polled-here -there polled-there")()
	there, here := j.there.channel(), j.here.channel()
	sent, polled := 0, 0
	poll := func() {
		for name, ch := range map[string]*amqp.Channel{"polled-there": there, "polled-here": here} {
			_, ok, err := ch.Get(name, true)
			if must(t, err); ok {
				polled++
			}
		}
	}
	forPeriods(6, func() {
		client.Declare(t, there, "declared-there", expiring)
		client.Declare(t, here, "declared-here", expiring)
		poll()
		for name, ch := range map[string]*amqp.Channel{"declared-there": here, "polled-there": here, "declared-here": there, "polled-here": there} {
			must(t, publishNumbered(ch, name, sent, sent+1))
		}
		sent++
	})
	if poll(); polled != 2*sent {
		t.Errorf("the workers have polled %d of %d messages", polled, 2*sent)
	}
	if a, b := client.Ready(t, here, "declared-there"), client.Ready(t, there, "declared-here"); a != sent || b != sent {
		t.Errorf("of %d messages, %d are left here and %d at the source", sent, a, b)
	}
	// Messages that cross are no use, as a publish is none on one broker.
	forPeriods(8, func() {
		must(t, errors.Join(publishNumbered(there, "polled-here", 0, 1), publishNumbered(here, "polled-there", 0, 1)))
	})
	for _, s := range []rabbitSide{j.there, j.here} {
		if s.get("queues/shop/polled-here", new(any)) == nil || s.get("queues/shop/polled-there", new(any)) == nil {
			t.Errorf("a queue that nobody polls any more still exists at %s", s.http)
		}
		s.awaitQueues(false, names...)
	}
}

func TestAnExpiringQueueOutlastsASideThatIsAway(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"jobs": expiring})
	defer j.join("")()
	for i, away := range []*harness.Broker{j.source, j.b} {
		ch := []rabbitSide{j.here, j.there}[i].channel()
		must(t, publishNumbered(ch, "jobs", 0, 1))
		must(t, away.Kill())
		forPeriods(4, func() {})
		if n := client.Ready(t, ch, "jobs"); n != 1 {
			t.Fatalf("the queue has %d messages", n)
		}
		must(t, away.Start())
		forPeriods(1, func() { client.Ready(t, ch, "jobs") })
	}
}

func TestAQueueThatAPolicyLetsExpireOutlastsASourceThatGoesAtOnce(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"early": nil, "late": nil})
	expire := func(s rabbitSide, queue string) {
		s.put("policies/shop/"+queue, fmt.Sprintf(`{"pattern": %q, "definition": {"expires": %d}}`, queue, joinedExpiry.Milliseconds()))
	}
	expire(j.there, "early")
	defer j.join("")()
	must(t, j.source.Kill()) // before the second look
	expire(j.here, "late")   // as if the command had copied it at the last moment
	ch := j.here.channel()
	must(t, errors.Join(publishNumbered(ch, "early", 0, 1), publishNumbered(ch, "late", 0, 1)))
	forPeriods(4, func() {})
	for _, queue := range []string{"early", "late"} {
		if err := j.here.get("queues/shop/"+queue, new(any)); err != nil {
			t.Errorf("the queue %s has expired with its message: %v", queue, err)
		}
	}
	must(t, j.source.Start())
}

func TestAnExpiredCopyReturnsAndADeletedOneDoesNot(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"used-there": nil, "used-here": expiring})
	j.there.put("policies/shop/brief", fmt.Sprintf(`{"pattern": "there", "definition": {"expires": %d}}`, joinedExpiry.Milliseconds()))
	j.join("")()
	there, here := j.there.channel(), j.here.channel()
	use := func() {
		client.Ready(t, there, "used-there")
		client.Ready(t, here, "used-here")
	}
	forPeriods(2, use)
	use()
	j.here.awaitQueues(false, "used-there")
	j.there.awaitQueues(false, "used-here")
	defer j.join("")()
	await(t, "the copies", func() error {
		use()
		return errors.Join(j.here.get("queues/shop/used-there", new(any)), j.there.get("queues/shop/used-here", new(any)))
	})
	await(t, "the bindings", func() error {
		must(t, errors.Join(publishNumbered(here, "used-there", 0, 1), publishNumbered(there, "used-here", 0, 1)))
		if client.Ready(t, here, "used-there") == 0 || client.Ready(t, there, "used-here") == 0 {
			return errors.New("they lead nowhere")
		}
		return nil
	})

	client.Declare(t, there, "daily", amqp.Table{"x-expires": (24 * time.Hour).Milliseconds()})
	j.here.awaitQueues(true, "daily")
	forPeriods(2, func() {})
	_, err := here.QueueDelete("daily", false, false, false)
	must(t, err)
	j.there.awaitQueues(false, "daily")
	j.here.awaitQueues(false, "daily")
}

// Laravel and Symfony declare a delay queue before each job.
func TestADelayQueueReleasesEachJobOnceOnEitherSide(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"jobs": nil})
	defer j.join("")()
	worker, err := j.there.channel().Consume("jobs", "", true, false, false, false, nil)
	must(t, err)
	for i, s := range []rabbitSide{j.here, j.there, j.here} {
		ch, job := s.channel(), fmt.Sprint(i)
		client.Declare(t, ch, "delay", amqp.Table{"x-message-ttl": 4000, "x-expires": 8000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "jobs"})
		must(t, ch.Publish("", "delay", false, false, amqp.Publishing{Body: []byte(job)}))
		if d := client.Next(t, worker); string(d.Body) != job {
			t.Fatalf("job %s has come in place of %s", d.Body, job)
		}
		j.there.awaitQueues(false, "delay") // the next job finds only the copy here
	}
	j.here.awaitQueues(false, "delay")
}
