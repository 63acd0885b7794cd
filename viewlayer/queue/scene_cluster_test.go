package queue

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// The scenes in testdata/cluster run on the nodes a, b and c, with real dispatchers and a fake
// clock. After each command they show the transactions (scene_replay_test.go), the deliveries,
// whether the log assigned them or a node took them, and the queue's state in the log. A message is
// named by its offset.
//
//	declare ARGUMENT=VALUE...
//	consume WHO NODE PREFETCH [no-ack|priority|shared-prefetch]
//	publish N                 on node a, in one transaction
//	ack, nack WHO OFFSET
//	work WHO N                it acknowledges N messages, each as soon as it arrives
//	stop WHO, cancel WHO      its channel stops taking deliveries, or its consumer is cancelled
//	kill WHO                  its node sends a last heartbeat and dies
//	detect, expire            node a notices that failure, or declares the node gone
//	purge, pass DURATION

// clusterScene is the cluster on which a scene is played.
type clusterScene struct {
	*assigned
	players map[string]*player
	held    map[int64]got
	killed  *player
	replay  *replay
	counted map[*stand]int64 // each node's assigned messages, when they were last shown
	shown   string
	said    []string
}

func (s *clusterScene) integer(word string) int {
	n, err := strconv.Atoi(word)
	s.first.check(err)
	return n
}

func (s *clusterScene) do(verb string, args []string) {
	ctx := s.t.Context()
	var p *player
	if len(args) > 0 {
		p = s.players[args[0]]
	}
	switch verb {
	case "declare":
		s.assigned = assignedOn(s.crowd, argumentPairs(args)...)
	case "consume":
		s.consume(args)
	case "publish":
		s.send(s.integer(args[0]))
	case "ack":
		p.ack(s.held[int64(s.integer(args[1]))])
	case "nack":
		p.node.check(p.h.Requeue(ctx, []Lease{s.held[int64(s.integer(args[1]))].lease}, Nacked))
		p.settled(1)
		p.c.Wake()
	case "work":
		g := s.held[slices.Max(slices.Collect(maps.Keys(s.held)))]
		for range s.integer(args[1]) {
			synctest.Wait()
			p.ack(g)
			g = p.receive(1)[0]
		}
		s.said = append(s.said, fmt.Sprintf("%s works on %d", args[0], g.offset))
	case "stop":
		p.closeSink()
	case "cancel":
		p.node.check(p.c.Cancel(ctx))
	case "kill":
		s.killed = p
		s.kill(p.node.v.node)
	case "detect":
		s.killed.suspect(true)
		s.revoke()
	case "expire":
		s.first.check(s.first.v.Reap(ctx, s.dead(s.killed.node.v.node, s.killed.node.v.epoch)))
	case "purge":
		n, err := s.first.v.Purge(ctx, "/", "q", "")
		s.first.check(err)
		s.said = append(s.said, fmt.Sprint(n, " purged"))
	case "pass":
		d, err := time.ParseDuration(args[0])
		s.first.check(err)
		time.Sleep(d)
	default:
		s.t.Fatalf("%q is no command", verb)
	}
}

func (s *clusterScene) consume(args []string) {
	s.players[args[0]] = s.join(args[1], s.integer(args[2]), func(sub *Subscription) {
		switch args[len(args)-1] {
		case "no-ack":
			sub.NoAck = true
		case "priority":
			sub.Arguments = table(argConsumerPriority, 1)
		case "shared-prefetch":
			sink := &sharer{Sink: sub.Sink}
			sink.shares.Store(true)
			sub.Sink = sink
		}
	})
}

func (s *clusterScene) play(command string) []string {
	words := strings.Fields(command)
	s.said = nil
	s.do(words[0], words[1:])
	time.Sleep(17 * time.Millisecond) // for gathered work; no timer of a queue is a multiple of it
	synctest.Wait()
	if lines := s.transactions(); words[0] != "work" { // its takes race with its acks
		s.said = append(lines, s.said...)
	}
	for _, who := range slices.Sorted(maps.Keys(s.players)) {
		p, text := s.players[who], ""
		for _, g := range p.take() {
			s.held[g.offset] = g
			text += fmt.Sprint(" ", g.offset, map[bool]string{true: " (redelivered)"}[g.redelivered])
		}
		if assigned := p.node.v.Stats().Assigned; text != "" {
			s.said = append(s.said, who+map[bool]string{true: " is dealt", false: " takes"}[assigned > s.counted[p.node]]+text)
			s.counted[p.node] = assigned
		}
	}
	if now := s.describe(); now != s.shown {
		s.said, s.shown = append(s.said, now), now
	}
	return s.said
}

// describe leaves out how offsets are grouped into records, which depends on the schedule.
func (s *clusterScene) describe() string {
	text := "desk closed"
	if s.first.store.IsDispatchConfigOpen(s.shard) {
		text = "desk open"
	}
	return strings.Join(append([]string{text}, listByState(s.owners(s.first))...), ", ")
}

func TestClusterScenes(t *testing.T) {
	t.Parallel()
	eachScene(t, "testdata/cluster", func(t *testing.T, file string) {
		synctest.Test(t, func(t *testing.T) {
			c := newCrowd(t)
			c.clock.Store(time.Now().UnixMilli())
			c.timesCooldowns = true
			s := &clusterScene{
				assigned: &assigned{workers: &workers{crowd: c}}, players: map[string]*player{}, held: map[int64]got{}, counted: map[*stand]int64{},
				replay: newReplay(c),
			}
			defer func() {
				for _, p := range s.players {
					_ = p.c.Cancel(t.Context()) // it fails on a killed node, and still ends the dispatcher
				}
				time.Sleep(time.Second)
			}()
			checkScene(t, file, s.play)
		})
	})
}
