package oracle

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// These pass only if the status has named the queue beforehand.
const (
	namedQueue  excuse = "named: the status had objected to the queue"
	namedCaveat excuse = "named: the queue's verdict had told of this difference"
)

// These are exactly the list of docs/reference/import-rabbitmq.md#what-differs-from-one-broker.
const (
	otherExchange excuse = "excused: a message that has crossed to RabbitMQ shows another exchange"
	killRepeats   excuse = "excused: a kill of the command has repeated a message"
	killMisses    excuse = "excused: a temporary queue has missed a message while no command ran"
	isRestored    excuse = "excused: a deleted queue is restored, because the other side has messages"
	lateDeletion  excuse = "excused: RabbitMQ has nacked a message while a temporary queue's copy went"
)

// roundPatience is how long a service waits for a message.
const roundPatience = 30 * time.Second

// A play has these rounds. In those between the first and gathering, services move to and fro.
const (
	founding  = 0 // the command does not run yet
	rehearsal = 3 // a company that rejoins has all services here, and finishes its move for a moment
	gathering = 5 // all services go to the side that remains
	afterward = 6 // the move is finished or given up
)

// rabbitCompany is what a seed draws. Each team draws the rest from its own seed, in both plays
// alike.
type rabbitCompany struct {
	seed       uint64
	patterns   []string
	policy     map[string]any // it matches every name
	kills      []int          // the rounds in which the command is killed
	hasReserve bool           // a second copy of the command runs
	givesUp    bool           // the move ends at the old broker
	rejoins    bool           // see rehearsal
	forgets    bool           // a client is still at the old broker when the operator first tries to finish
}

// isSteady says that no queue may be unused for long, because the policy would delete it.
func (c rabbitCompany) isSteady() bool { return c.policy["expires"] != nil }

func drawRabbitCompany(seed uint64, hasAlarm bool) rabbitCompany {
	r := rand.New(rand.NewPCG(seed, 0))
	c := rabbitCompany{seed: seed, hasReserve: r.IntN(3) == 0, givesUp: r.IntN(4) == 0}
	c.policy = pick(r, nil, nil, nil, map[string]any{"expires": expiry.Milliseconds()},
		map[string]any{"message-ttl": 600_000, "max-length": 1000}, map[string]any{"max-length-bytes": 1 << 24, "overflow": "reject-publish"})
	if hasAlarm { // it blocks all publishers, so no other team could work
		c.patterns, c.policy = []string{alarmPattern}, nil
		return c
	}
	if r.IntN(15) == 0 { // likewise
		c.patterns, c.policy = []string{outagePattern}, nil
		return c
	}
	c.rejoins, c.forgets = r.IntN(6) == 0, r.IntN(3) == 0
	if r.IntN(3) == 0 {
		c.kills = []int{1 + r.IntN(gathering)}
	}
	var deck []string
	for _, name := range slices.Sorted(maps.Keys(patterns)) {
		if p := patterns[name]; p.isSteady || !c.isSteady() {
			deck = append(deck, slices.Repeat([]string{name}, p.weight)...)
		}
	}
	for range teamsMax {
		c.patterns = append(c.patterns, pick(r, deck...))
	}
	return c
}

const teamsMax = 5

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// rabbitPlay is one play of a company, in a vhost of its own. In each round all teams prepare, the
// command gets time to look, and all teams work. The teams of a phase run at once, and the fields
// change only between phases.
type rabbitPlay struct {
	rabbitCompany
	t         *testing.T
	tally     *tally
	site      *site
	vhost     string
	old, here *rabbitSide
	operator  *operator         // nil in the play on the old broker alone
	reserve   *operator         // nil unless a second copy runs
	nodes     []*harness.Broker // of Polylog
	teams     []*team

	round  int
	probes atomic.Int64
}

// play takes the first play to compare with, or nil in that one.
func (p *rabbitPlay) play(alone *rabbitPlay) {
	p.put("vhosts/"+p.vhost, nil)
	defer p.close()
	p.permit("guest", allNames)
	if p.policy != nil {
		p.put("policies/"+p.vhost+"/all", map[string]any{"pattern": ".*", "apply-to": "all", "definition": p.policy})
	}
	for i, pattern := range p.patterns {
		p.teams = append(p.teams, newTeam(p, i, pattern))
		if alone != nil {
			p.teams[i].alone = alone.teams[i]
		}
	}
	defer p.each((*team).leave)
	var forgotten *amqp.Connection
	if p.forgets && !p.givesUp && !p.rejoins && p.operator != nil {
		var err error
		forgotten, err = amqp.Dial("amqp://guest:guest@" + p.old.amqp[0] + "/" + p.vhost)
		must(p.t, err)
		defer forgotten.Close() // it may be closed already
	}
	for p.round = founding; p.round <= afterward; p.round++ {
		switch {
		case p.operator == nil:
		case p.round == founding+1:
			p.join()
		case p.round == rehearsal+1 && p.rejoins:
			p.finish(false, nil)
			p.join()
		case p.round == afterward:
			p.finish(p.givesUp, forgotten)
		}
		p.each((*team).prepareRound)
		if p.isJoined() {
			must(p.t, p.probe())
			p.each((*team).askStatus)
		}
		var working sync.WaitGroup
		working.Go(func() { p.each((*team).workRound) })
		if p.isJoined() && slices.Contains(p.kills, p.round) {
			time.Sleep(time.Duration(p.seed>>8%150) * time.Millisecond)
			p.operator.kill()
			p.follow(p.operator)
		}
		working.Wait()
	}
}

func (p *rabbitPlay) close() {
	for _, o := range []*operator{p.reserve, p.operator} {
		if o != nil {
			o.kill()
		}
	}
	p.old.api(http.MethodDelete, "vhosts/"+p.vhost, nil) // it only frees the broker's memory
}

func (p *rabbitPlay) each(phase func(*team)) {
	var all sync.WaitGroup
	for _, tm := range p.teams {
		all.Go(func() { phase(tm) })
	}
	all.Wait()
}

func (p *rabbitPlay) isJoined() bool {
	return p.operator != nil && p.round > founding && p.round < afterward
}

// home is the side that remains.
func (p *rabbitPlay) home() *rabbitSide {
	if p.givesUp {
		return p.old
	}
	return p.here
}

// authority is where users and policies are changed.
func (p *rabbitPlay) authority() *rabbitSide {
	if p.round == afterward {
		return p.home()
	}
	return p.old
}

func (p *rabbitPlay) put(path string, body map[string]any) {
	if body == nil {
		body = map[string]any{}
	}
	if _, err := p.authority().api(http.MethodPut, path, body); err != nil {
		p.t.Error(err)
	}
}

func (p *rabbitPlay) permit(user, names string) {
	p.put("permissions/"+p.vhost+"/"+user, map[string]any{"configure": names, "write": names, "read": names})
}

func (p *rabbitPlay) command() string {
	line := fmt.Sprintf("import rabbitmq %s -vhosts %s", p.site.side.http, p.vhost)
	if p.site.lacksStatistics || p.site.isBalanced { // then the API does not name the listener
		line += " -amqp amqp://" + p.site.side.amqp[0]
	}
	return line
}

func (p *rabbitPlay) follow(o *operator) { o.follow(p.command() + " -follow -both") }

func (o *operator) joins() int { return strings.Count(o.said(), "both sides are joined") }

func (p *rabbitPlay) join() {
	before := p.operator.joins()
	p.follow(p.operator)
	p.operator.await("the join", func() error {
		if p.operator.joins() == before {
			return errors.New("the command has not said it")
		}
		return nil
	})
	if p.hasReserve {
		p.reserve = newOperator(p.t, p.nodes[len(p.nodes)-1])
		p.reserve.noise = p.operator.noise
		p.follow(p.reserve)
	}
}

// finish is the manual's last step, or its way back.
func (p *rabbitPlay) finish(givesUp bool, forgotten *amqp.Connection) {
	if must(p.t, p.probe()); p.t.Failed() { // a team has left, and its queues may hold anything
		p.t.FailNow()
	}
	if p.reserve != nil {
		if p.kills == nil && p.patterns[0] != outagePattern && p.reserve.joins() > 0 && p.operator.joins() == 1 {
			p.t.Error("the copy in reserve has begun to work beside the first")
		}
		p.reserve.end(syscall.SIGTERM)
	}
	p.operator.end(syscall.SIGTERM)
	line := p.command() + " -finish -definitions=false"
	if givesUp {
		line = p.command() + " -finish -there .*"
	}
	if left := p.leftOut(); left != nil {
		line += " -except-queues " + strings.Join(left, "|")
	}
	if forgotten != nil {
		if output, status := p.operator.run(line, nil); status == 0 {
			p.t.Errorf("the move has ended although a client is at the old broker:\n%s", output)
		}
		must(p.t, forgotten.Close())
	}
	must(p.t, slowly(2*time.Second, patience, "the end of the move", func() error { // RabbitMQ's list of clients lags
		if output, status := p.operator.run(line, nil); status != 0 {
			return errors.New(output)
		}
		return nil
	}))
}

// leftOut returns the queues that the operator gives up, because the status says that they cannot
// move.
func (p *rabbitPlay) leftOut() (names []string) {
	for _, tm := range p.teams {
		if tm.hasLeft || tm.pattern == "stream" && tm.risk() != "" && p.round == afterward {
			names = append(names, tm.prefix+"*")
		}
	}
	return names
}

// slowly waits for a condition that costs a broker some work.
func slowly(pause, limit time.Duration, what string, condition func() error) error {
	return harness.Await(limit, what, func() error {
		err := condition()
		if err != nil {
			time.Sleep(pause)
		}
		return err
	})
}

// awaitAPI waits until a path exists on a side, or until it does not.
func (s *rabbitSide) awaitAPI(path string, exists bool) error {
	return slowly(pollPause, patience, path+" "+s.name, func() error {
		_, err := s.api(http.MethodGet, path+"?disable_stats=true", nil)
		if err != nil && strings.Contains(err.Error(), "500 Internal") && strings.HasPrefix(path, "exchanges/") {
			err = nil // RabbitMQ 3.10 without statistics answers so for each exchange that it has
		}
		switch {
		case exists:
			return err
		case errors.Is(err, errNotFound):
			return nil
		}
		return errors.Join(err, errors.New("it exists still"))
	})
}

// probe gives the command the time that the manual asks for. It has had enough when an exchange
// has come and gone in each direction.
func (p *rabbitPlay) probe() error {
	n, sides := p.probes.Add(1), []*rabbitSide{p.old, p.here}
	path := func(i int) string { return fmt.Sprintf("exchanges/%s/probe%d-%d", p.vhost, n, i) }
	for _, method := range []string{http.MethodPut, http.MethodDelete} {
		slices.Reverse(sides) // the copy is deleted, and the original must follow
		for i, side := range sides {
			var body any
			if method == http.MethodPut {
				body = map[string]any{"type": "fanout", "durable": true}
			}
			if _, err := side.api(method, path(i), body); err != nil {
				return err
			}
		}
		for i := range sides {
			if err := sides[1-i].awaitAPI(path(i), method == http.MethodPut); err != nil {
				return fmt.Errorf("in round %d: %w", p.round, err)
			}
		}
	}
	return nil
}
