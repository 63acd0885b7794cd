package imports_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// shop is three services of Spring and two of Celery, which say what they have done.
type shop struct {
	t           *testing.T
	root        string
	spring      *command
	toSpring    io.Writer
	celery      map[string]*command // the running instance of each service
	all         []*command
	isHere      map[string]bool // by service
	metrics     string          // the address of the command's
	here, there side
}

// queuesOf names the queue of each service that has one.
var queuesOf = map[string]string{"payment": "payment", "prices": "prices", "mailer": "celery"}

// The services move one at a time into three nodes. After each move the command, its node or
// RabbitMQ is killed under load.
func TestRealRabbitMQMovesInWithSpringAndCelery(t *testing.T) {
	seed.Soak(t)
	peer, there := startRabbitMQ(t)
	nodes := harness.StartCluster(t, harness.ClusterOptions{}).Nodes
	s, random := newShop(t, side{t, nodes[0].AMQP, nodes[0].HTTP}, there), seed.Rand(t)
	services := []string{"payment", "prices", "mailer", "checkout", "storefront"}
	for _, service := range services {
		if service == "checkout" { // the queue audit has no consumer, so nothing of it may cross
			there.declare("audit", amqp.Table{"x-queue-type": "quorum"})
			must(t, there.do(func(ch *amqp.Channel) error { return ch.QueueBind("audit", "order.*", "shop", false, nil) }))
		}
		s.deploy(service, there.amqp)
	}
	joiner := s.join()
	outlast := func(kill, start func() error) func() {
		return func() {
			before := joiner.count(joined)
			must(t, errors.Join(kill(), start()))
			joiner.awaitMore(joined, before)
		}
	}
	var crossed map[string]int // away from the consumers, when they had last moved
	faults := []func(){
		func() {
			s.wantNoneCrossedAway(crossed)
			joiner.kill()
			joiner, crossed = s.join(), nil // a new copy counts from 0
		},
		outlast(nodes[0].Kill, nodes[0].Start),
		outlast(peer.Kill, func() error {
			return errors.Join(peer.Begin(), (&harness.PeerCluster{Nodes: []*harness.Peer{peer}}).AwaitListening())
		}),
	}
	random.Shuffle(len(services), func(i, j int) { services[i], services[j] = services[j], services[i] })
	for i, service := range services {
		fault := i % len(faults) // so RabbitMQ is killed while each side has services
		t.Logf("%s moves, and fault %d follows", service, fault)
		s.deploy(service, nodes[0].AMQP+","+nodes[1].AMQP+","+nodes[2].AMQP)
		s.isHere[service] = true
		s.awaitWork()
		crossed = s.crossedAway()
		faults[fault]()
		s.awaitWork()
		s.wantNoneCrossedAway(crossed)
	}
	s.deploy("checkout", "")
	s.deploy("storefront", "")
	s.wantHandled("ordered", "paid")
	s.wantHandled("queued", "mailed")
	if wrong := s.did("misanswered"); len(wrong) > 0 {
		t.Errorf("these calls have got another's answer: %v", wrong)
	}
	joiner.stop()
	awaitLong(t, "the end of the move", func() error { // RabbitMQ's list of clients lags
		if output, status := s.here.run("import", "rabbitmq", there.http, "-finish", "-definitions=false"); status != 0 {
			return errors.New(output)
		}
		return nil
	})
	s.wantAudited()
}

func newShop(t *testing.T, here, there side) *shop {
	root, err := harness.Root()
	must(t, err)
	s := &shop{t: t, root: root, celery: map[string]*command{}, isHere: map[string]bool{}, here: here, there: there}
	s.metrics, err = harness.FreeAddress()
	must(t, err)
	folder := filepath.Join(root, "e2e", "clients", "spring")
	java := exec.Command("bash", filepath.Join(folder, "run.sh"), filepath.Join(folder, "Shop.java"))
	s.toSpring, err = java.StdinPipe()
	must(t, err)
	s.spring = startProcess(t, java)
	s.all = []*command{s.spring}
	return s
}

func (s *shop) join() *command {
	return startJoiner(s.here, s.there, "-metrics", s.metrics).says(joined)
}

// deploy starts an instance of a service, unless it gets no address, and then stops the one before.
func (s *shop) deploy(service, addresses string) {
	s.t.Helper()
	if service != "mailer" && service != "storefront" {
		changed := "changed: " + service
		before := s.spring.count(changed)
		_, err := fmt.Fprintln(s.toSpring, service, addresses)
		must(s.t, err)
		s.spring.awaitMore(changed, before)
		return
	}
	before := s.celery[service]
	if addresses != "" {
		line, ready := fmt.Sprint("shop_celery.py ", len(s.all)*1_000_000), "queued"
		if service == "mailer" {
			line, ready = fmt.Sprintf("-m celery -A shop_celery worker -c 1 -l info -n mailer%d", len(s.all)), " ready."
		}
		python := exec.Command(filepath.Join(s.root, "bin", "clients", "celery56", "bin", "python"), strings.Fields(line)...)
		python.Dir = filepath.Join(s.root, "e2e", "clients", "python")
		python.Env = append(os.Environ(), "SHOP_BROKERS="+addresses, "PYTHONDONTWRITEBYTECODE=1")
		s.celery[service] = startProcess(s.t, python).says(ready)
		s.all = append(s.all, s.celery[service])
	}
	if before != nil && service == "mailer" {
		before.signal(syscall.SIGTERM).ends(0)
	} else if before != nil {
		before.kill()
	}
}

// did counts how often the services have said a word with each number.
func (s *shop) did(word string) map[int]int {
	times := map[int]int{}
	for _, c := range s.all {
		for line := range strings.Lines(c.output()) {
			if rest, is := strings.CutPrefix(line, word+" "); is && strings.HasSuffix(rest, "\n") {
				n, err := strconv.Atoi(strings.TrimSpace(rest))
				must(s.t, err)
				times[n]++
			}
		}
	}
	return times
}

// awaitWork waits until each queue flows to its consumers, and each service has done more.
func (s *shop) awaitWork() {
	s.t.Helper()
	for service, queue := range queuesOf {
		awaitPage(s.t, s.metrics+"/metrics", fmt.Sprintf(`polylog_import_waiting_messages{vhost="/",queue=%q,to=%q}`, queue, sideName(s.isHere[service])))
	}
	for _, word := range []string{"ordered", "paid", "answered", "queued", "mailed"} {
		before := len(s.did(word))
		awaitLong(s.t, "more that is "+word, func() error {
			if n := len(s.did(word)) - before; n < 5 {
				return fmt.Errorf("there are %d", n)
			}
			return nil
		})
	}
}

func sideName(isHere bool) string { return map[bool]string{true: "here", false: "there"}[isHere] }

var crossedLine = regexp.MustCompile(`(?m)^polylog_import_crossed_total\{vhost="/",queue="(\w+)",to="(\w+)"\} (\d+)$`)

// crossedAway returns how many messages of each queue the running copy of the command has carried
// to a side without its consumers.
func (s *shop) crossedAway() map[string]int {
	page, err := readPage(s.metrics + "/metrics")
	must(s.t, err)
	consumed, away := map[string]string{}, map[string]int{}
	for service, queue := range queuesOf {
		consumed[queue] = sideName(s.isHere[service])
	}
	for _, m := range crossedLine.FindAllStringSubmatch(page, -1) {
		if n, _ := strconv.Atoi(m[3]); m[2] != consumed[m[1]] {
			away[m[1]] += n
		}
	}
	return away
}

// wantNoneCrossedAway finds messages that go back and forth. The queue audit has never had a side.
func (s *shop) wantNoneCrossedAway(before map[string]int) {
	s.t.Helper()
	for queue, n := range s.crossedAway() {
		if n > before[queue] || queue == "audit" && n > 0 {
			s.t.Fatalf("%d messages of the queue %s have crossed away from its consumers, after %d", n, queue, before[queue])
		}
	}
}

// wantHandled waits for each confirmed message. A kill may repeat what was on its way.
func (s *shop) wantHandled(confirmed, handled string) {
	s.t.Helper()
	wanted, repeats := s.did(confirmed), 0
	awaitLong(s.t, "all that is "+confirmed, func() (missing error) {
		times := s.did(handled)
		for n := range wanted {
			if times[n] == 0 {
				missing = errors.Join(missing, fmt.Errorf("%d is not %s", n, handled))
			}
		}
		return missing
	})
	for _, times := range s.did(handled) {
		repeats += times - 1
	}
	s.t.Logf("all %d that are %s are %s, with %d repeats", len(wanted), confirmed, handled, repeats)
	if repeats > len(wanted)/4 {
		s.t.Error("the kills do not explain so many repeats")
	}
}

// wantAudited finds each confirmed order once in the queue that nobody has consumed, so no order
// was routed twice.
func (s *shop) wantAudited() {
	n := s.here.ready("audit")
	deliveries, _ := s.here.consume("audit")
	times := map[string]int{}
	for range n {
		select {
		case d := <-deliveries:
			times[string(d.Body)]++
		case <-time.After(longPatience):
			s.t.Fatalf("the queue audit has not delivered its %d orders", n)
		}
	}
	ordered := s.did("ordered")
	for order := range s.did("sent") {
		if n := times[strconv.Itoa(order)]; n > 1 || n < ordered[order] {
			s.t.Errorf("the queue audit has order %d %d times", order, n)
		}
	}
	s.t.Logf("%d orders are audited, and %d calls are answered", n, len(s.did("answered")))
}
