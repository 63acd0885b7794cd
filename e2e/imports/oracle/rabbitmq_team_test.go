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
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// team plays one pattern, with names and a user of its own. What it draws must not depend on what a
// broker answers, or the plays would part. One goroutine at a time runs it; only note is called by
// the services' goroutines.
type team struct {
	*rabbitPlay
	r             *rand.Rand
	prefix, user  string
	rights        string // the names that the user may use
	pattern       string
	traits        []string // what it has drawn, for a failure's message
	diary         []string // what it has done, for the same
	begins        int      // its first round
	prepare, work func()
	risk          func() excuse // why its messages may differ at present
	mayRepeat     func() excuse // why its messages may come twice; it may be nil
	caveat        caveat
	services      []*service
	sent          int
	isTemporary   bool // its messages pass a queue that goes with its consumer

	alone         *team           // itself in the first play, or nil in that one
	wanted        []outcome       // at the end of each round
	excused       map[fact]excuse // the facts that may be missing or extra
	isLate        bool            // it has waited in vain in this round
	objection     string          // of the status, before this round's work
	lastObjection string          // the same in the last round of the move
	hasLeft       bool            // it leaves at a fault or a named difference, because more would only follow

	mu      sync.Mutex
	outcome outcome
	firstIn map[fact]int // the round
	now     int          // the round, for the services' goroutines
}

// caveat is what a queue's verdict must have said before a difference of a known kind passes.
type caveat struct {
	queue, words string
	wasSaid      bool
}

// excuse returns "" unless the difference arises now, and the status has told of it.
func (c caveat) excuse(arises bool) excuse {
	if arises && c.wasSaid {
		return namedCaveat
	}
	return ""
}

const allNames = ".*"

func newTeam(p *rabbitPlay, i int, pattern string) *team {
	tm := &team{
		rabbitPlay: p, r: rand.New(rand.NewPCG(p.seed, uint64(i+1))), prefix: fmt.Sprintf("t%d.", i), user: fmt.Sprint("team", i),
		pattern: pattern, risk: func() excuse { return "" }, excused: map[fact]excuse{}, outcome: outcome{}, firstIn: map[fact]int{},
	}
	tm.begins = pick(tm.r, founding, founding, founding+1, founding+2)
	tm.rights = pick(tm.r, allNames, allNames, `^(`+tm.prefix+`.*|amq\.gen.*|amq\.default)$`)
	p.permit(tm.user, tm.rights)
	return tm
}

func (tm *team) String() string { return fmt.Sprintf("%s%s %v", tm.prefix, tm.pattern, tm.traits) }

func (tm *team) chance(oneIn int) bool { return tm.r.IntN(oneIn) == 0 }

// trait draws something that holds for the whole play.
func trait[T any](tm *team, from ...T) T {
	drawn := pick(tm.r, from...)
	tm.traits = append(tm.traits, fmt.Sprint(drawn))
	return drawn
}

func (tm *team) tell(format string, args ...any) {
	tm.diary = append(tm.diary, fmt.Sprintf("%d: ", tm.round)+fmt.Sprintf(format, args...))
}

// somewhere draws a side.
func (tm *team) somewhere() *rabbitSide {
	drawn := pick(tm.r, tm.old, tm.here)
	switch {
	case tm.round == founding:
		return tm.old
	case tm.round == rehearsal && tm.rejoins:
		return tm.here
	case tm.round >= gathering:
		return tm.home()
	}
	return drawn
}

func (tm *team) start(name string, side *rabbitSide) *service {
	tm.tell("%s starts %s", name, side.name)
	return tm.connect(name, tm.user, side)
}

// briefly runs a service that does one thing.
func (tm *team) briefly(name string, side *rabbitSide, do func(*service)) {
	s := tm.start(name, side)
	defer s.stop()
	do(s)
}

// deploy moves a service if another side is drawn. The old instance ends before or after the new
// one starts.
func (tm *team) deploy(instance **service, name string, setUp func(*service)) {
	side, stopsFirst, before := tm.somewhere(), tm.chance(2), *instance
	if before != nil && before.side == side {
		return
	}
	if stopsFirst && before != nil {
		tm.tell("%s stops first", name)
		before.stop()
	}
	*instance = tm.start(name, side)
	setUp(*instance)
	before.stop()
}

func (tm *team) retire(instance **service) {
	if *instance != nil {
		tm.tell("%s stops %s", (*instance).name, (*instance).side.name)
	}
	(*instance).stop()
	*instance = nil
}

func (tm *team) leave() {
	for _, s := range tm.services {
		s.stop()
	}
}

func (tm *team) message() amqp.Publishing {
	tm.sent++
	return amqp.Publishing{MessageId: fmt.Sprintf("m%d.%d", tm.round, tm.sent), DeliveryMode: amqp.Persistent, Body: []byte("{}")}
}

// send publishes plain messages, and returns their ids.
func (s *service) send(exchange, key string, n int) (ids []string) {
	for range n {
		m := s.team.message()
		s.publish(exchange, key, m)
		ids = append(ids, m.MessageId)
	}
	return ids
}

// send is that of a publisher on a drawn side.
func (tm *team) send(exchange, key string, n int) (ids []string) {
	tm.briefly("publisher", tm.somewhere(), func(s *service) { ids = s.send(exchange, key, n) })
	return ids
}

// pause gives the command time to look within a phase.
func (tm *team) pause() {
	if tm.isJoined() {
		tm.check(tm.probe())
	}
}

// check makes a fact of what the operator has waited for in vain.
func (tm *team) check(err error) {
	if err != nil {
		tm.note("operator", err.Error())
	}
}

// define sets a policy, a permission or a limit, or removes it if body is nil. It waits until that
// has followed the old broker, which shows by a word in a list.
func (tm *team) define(path string, body map[string]any, list, word string) {
	tm.tell("%s becomes %v", path, body)
	if body != nil {
		tm.put(path, body)
	} else {
		_, err := tm.authority().api(http.MethodDelete, path, nil)
		tm.check(err)
	}
	if !tm.isJoined() {
		return
	}
	tm.check(slowly(pollPause, patience, "the change of "+path, func() error {
		listed, err := tm.here.api(http.MethodGet, list, nil)
		if err == nil && strings.Contains(listed, word) != (body != nil) {
			return errors.New("it has not followed")
		}
		return err
	}))
}

// setPolicy is define for a kind of policy that matches the names which begin so.
func (tm *team) setPolicy(kind, prefix string, definition map[string]any) {
	var body map[string]any
	if definition != nil {
		body = map[string]any{"pattern": "^" + prefix, "priority": 1, "apply-to": "queues", "definition": definition}
	}
	tm.define(kind+"/"+tm.vhost+"/"+prefix+"policy", body, kind+"/"+tm.vhost, prefix+"policy")
}

func (tm *team) note(service, what string) {
	tm.mu.Lock()
	defer tm.mu.Unlock()
	f := fact{service, what}
	if tm.outcome[f]++; tm.outcome[f] == 1 {
		tm.firstIn[f] = tm.now
	}
}

func (tm *team) seen() outcome {
	tm.mu.Lock()
	defer tm.mu.Unlock()
	return maps.Clone(tm.outcome)
}

// expect waits until a service has noted some things.
func (tm *team) expect(service string, whats ...string) {
	wanted := outcome{}
	for _, what := range whats {
		wanted[fact{service, what}] = 1
	}
	tm.await(wanted)
}

func (tm *team) await(wanted outcome) {
	if tm.isLate {
		return
	}
	limit := roundPatience
	if tm.alone == nil {
		limit = patience
	} else if tm.risk() != "" || tm.objection != "" {
		limit /= 3
	} else if slices.Contains(tm.kills, tm.round) { // the command must start first
		limit *= 2
	}
	err := harness.Await(limit, "a message", func() error {
		tm.mu.Lock()
		defer tm.mu.Unlock()
		for f, n := range wanted {
			if tm.outcome[f] < n && tm.excused[f] == "" {
				return errors.New(f.service + " lacks " + f.what)
			}
		}
		return nil
	})
	if tm.isLate = err != nil; tm.isLate && tm.alone == nil {
		tm.t.Errorf("%s on the old broker alone: %v", tm, err)
	}
}

func (tm *team) prepareRound() {
	tm.mu.Lock()
	if tm.round == afterward {
		tm.lastObjection = tm.objection
	}
	tm.now, tm.isLate, tm.objection = tm.round, false, ""
	tm.mu.Unlock()
	if tm.round == tm.begins {
		tm.prepare, tm.work = patterns[tm.pattern].found(tm)
	}
	if tm.round >= tm.begins && !tm.hasLeft {
		tm.prepare()
	}
}

func (tm *team) workRound() {
	if tm.round >= tm.begins && !tm.hasLeft {
		tm.work()
	}
	if tm.alone == nil {
		tm.wanted = append(tm.wanted, tm.seen())
		return
	}
	if tm.hasLeft {
		return
	}
	wanted := tm.alone.wanted[tm.round]
	tm.await(wanted)
	if tm.round == afterward {
		time.Sleep(time.Second) // a repeat may be on its way
	}
	seen, isOver := tm.seen(), false
	isNamed := sync.OnceValue(func() bool { // an objection that has changed by itself explains nothing
		if tm.objection == "" {
			return false
		}
		if now, _ := tm.currentObjection(); now != tm.objection {
			tm.tell("the status has said %q, and now says %q", tm.objection, now)
			return false
		}
		tm.t.Logf("%s differs in round %d, after the status has said of %s", tm, tm.round, tm.objection)
		return true
	})
	for _, facts := range []outcome{wanted, seen} {
		for f := range facts {
			if seen[f] != wanted[f] && tm.excused[f] == "" {
				tm.excused[f] = tm.excuseFor(f, seen[f], wanted[f], isNamed)
				isOver = isOver || tm.excused[f] == "" || tm.excused[f] == namedQueue
			}
		}
	}
	if tm.hasLeft = isOver || tm.round == afterward; tm.hasLeft {
		tm.judge(wanted, seen)
		tm.leave()
	}
}

// statusPatience is how long a deployment waits for the status to agree. An objection that passes
// within that time excuses nothing.
const statusPatience = 12 * time.Second

// askStatus does what a deployment does before the team's work.
func (tm *team) askStatus() {
	if tm.round < tm.begins || tm.hasLeft {
		return
	}
	for began := time.Now(); ; time.Sleep(2 * time.Second) {
		var mayMove bool
		tm.objection, mayMove = tm.currentObjection()
		limit := statusPatience
		if tm.pattern == "stream" && (tm.objection == "" || strings.Contains(tm.objection, "is not copied yet")) {
			limit = patience // a slow source is asked for new streams only once a minute
		}
		if tm.pattern == "changes" && tm.objection != "" && !isConflict(tm.objection) {
			limit = patience // a late report may not show the conflict yet
		}
		if mayMove || time.Since(began) > limit {
			break
		}
	}
	if c := &tm.caveat; c.queue != "" && !c.wasSaid {
		c.wasSaid = strings.Contains(tm.operator.status()[c.queue].Reason, c.words)
	}
}

// currentObjection returns what the status says against one of the team's queues, or "". A refusal
// that names none of them makes a deployment wait, but excuses nothing.
func (tm *team) currentObjection() (objection string, mayMove bool) {
	if _, status := tm.operator.run("import status -may-move -vhost "+tm.vhost+" -only "+tm.prefix+"*", nil); status == 0 {
		return "", true
	}
	rows := tm.operator.status()
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		if why := rows[name].objection(); why != "" && strings.Contains(name, tm.prefix) {
			return name + ": " + why, false
		}
	}
	return "", false
}

func (tm *team) excuseFor(f fact, seen, wanted int, isNamed func() bool) excuse {
	tm.mu.Lock()
	first := tm.firstIn[f]
	tm.mu.Unlock()
	// A message that has missed its only queue goes to the alternate exchange.
	isUnrouted := wanted == 0 && f.service == "collector" && strings.HasPrefix(f.what, fmt.Sprintf("m%d.", tm.round))
	switch {
	case wanted > 0 && seen > wanted && (slices.Contains(tm.kills, first) || slices.Contains(tm.kills, first+1)):
		return killRepeats
	case (seen < wanted || isUnrouted) && tm.isTemporary && slices.Contains(tm.kills, tm.round):
		return killMisses
	case isNamed():
		return namedQueue
	case wanted > 0 && seen > wanted && tm.mayRepeat != nil:
		return tm.mayRepeat()
	}
	return tm.risk()
}

const faultsShown = 6

// judge counts the team's facts, and reports those that differ.
func (tm *team) judge(wanted, seen outcome) {
	faults := tm.tally.judge(wanted, seen, func(f fact, _ bool) excuse { return tm.excused[f] })
	if len(faults) == 0 {
		return
	}
	slices.SortStableFunc(faults, func(a, b string) int { return strings.Count(b, "the error") - strings.Count(a, "the error") })
	tm.t.Errorf("%s has %d differences in round %d:\n%s\nafter %s", tm, len(faults), tm.round,
		strings.Join(faults[:min(len(faults), faultsShown)], "\n"), strings.Join(tm.diary, "; "))
}
