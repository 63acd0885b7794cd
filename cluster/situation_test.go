package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/logstore"
)

// scene is a situation of the nodes a, b and c, as a sees it, with what else a decides from.
type scene struct {
	situation
	a, b, c *peerState
	writing
}

// calmScene has nothing amiss. The node a leads.
func calmScene() *scene {
	s := &scene{situation: situation{
		self: nodeEpoch{"a", 1}, leader: nodeEpoch{"a", 1}, listened: time.Hour, sinceResigned: time.Hour,
		goneAfter: 10 * time.Second, diskTimeout: 8 * time.Second,
	}}
	for _, name := range []string{"a", "b", "c"} {
		p := peerState{Member: Member{Name: name, Server: name, Epoch: 1, Live: true}}
		p.beat = beat{Node: name, Epoch: 1, Disk: logstore.FreeSpace{Free: 1000, Min: 100}}
		s.peers = append(s.peers, p)
	}
	s.a, s.b, s.c = &s.peers[0], &s.peers[1], &s.peers[2]
	return s
}

func (p *peerState) fallSilent(d time.Duration) { p.silence, p.directSilence, p.absence = d, d, d }

// end is the end of a process, as this node sees it.
func (p *peerState) end() { p.heard, p.ended = time.Unix(1, 0), time.Unix(1, 0) }

// decisions lists what the node decides, apart from what it does in a calm cluster.
func (s *scene) decisions() string {
	var all []string
	say := func(when bool, format string, args ...any) {
		if when {
			all = append(all, fmt.Sprintf(format, args...))
		}
	}
	servers := func(ids []natsd.VoterID) (names string) {
		for _, id := range ids {
			names += s.names(func(p peerState) bool { return natsd.VoterOf(p.Server) == id })[0]
		}
		return names
	}
	refusal, _, _ := strings.Cut(fmt.Sprint(s.refusal(s.writing)), ",")
	say(s.refusal(s.writing) != nil, "%s", refusal)
	say(s.shouldTakeLead(), "takes the lead")
	for _, p := range s.expired() {
		say(true, "%s %s", p.Name, s.whyGone(p))
	}
	say(s.a.hasWaited(s.diskTimeout) && s.shouldLeave(s.a.beat.DiskWait), "leaves")
	f := s.fitness()
	say(len(f.fit) < len(s.peers), "fit [%s]", servers(f.fit))
	say(len(f.unfit) > 0, "unfit [%s]", servers(f.unfit))
	say(len(f.lost) > 0, "lost [%s]", servers(f.lost))
	say(s.isStranded(s.stuck), "is stranded")
	say(len(s.fenced()) > 0, "fences %v", s.fenced())
	disks, _ := s.disks(s.a.beat.Disk)
	say(disks[0].node != "a", "%s is fullest", disks[0].node)
	say(len(s.hungWarnings()) > 0, "%d hung", len(s.hungWarnings()))
	return strings.Join(all, "; ")
}

func TestWhenANodeCannotTellWhoLives(t *testing.T) {
	t.Parallel()
	alone := func(s *scene) { s.b.fallSilent(missAfter); s.c.fallSilent(missAfter) }
	for _, c := range []struct {
		name               string
		change             func(*scene)
		embedded, external bool
	}{
		{"one is silent", func(s *scene) { s.b.fallSilent(time.Hour) }, false, false},
		{"two are silent", alone, true, false},
		{"so is this node", func(s *scene) { alone(s); s.sinceOwnBeat = missAfter }, true, true},
		{"its writes are stuck", func(s *scene) { s.stuck = quietAfter }, false, true},
		{"they are only slow", func(s *scene) { s.stuck, s.slow = quietAfter, time.Second }, false, false},
	} {
		for isExternal, want := range map[bool]bool{false: c.embedded, true: c.external} {
			s := calmScene()
			s.isExternal = isExternal
			if c.change(s); s.isCutOff(s.writing) != want {
				t.Errorf("%s, with an external NATS %v: want %v", c.name, isExternal, want)
			}
		}
	}
}

func TestOnlyAnExternalNATSIsTriedWhenAMemberIsSilent(t *testing.T) {
	t.Parallel()
	s := calmScene()
	s.b.fallSilent(quietAfter)
	embedded := s.mayBeUnableToWrite()
	s.isExternal = true
	external := s.mayBeUnableToWrite()
	s.b.Live = false
	if gone := s.mayBeUnableToWrite(); embedded || !external || gone {
		t.Errorf("a write is tried: embedded %v, external %v, once the member is gone %v", embedded, external, gone)
	}
}

func TestWhatANodeDecides(t *testing.T) {
	t.Parallel()
	const hung, gone = 8 * time.Second, 10 * time.Second
	for _, c := range []struct {
		name   string
		change func(*scene)
		want   string
	}{
		{"calm", func(*scene) {}, ""},
		{"one is quiet", func(s *scene) { s.b.fallSilent(quietAfter) }, "fit [ac]"},
		{"two are quiet", func(s *scene) { s.b.fallSilent(quietAfter); s.c.fallSilent(quietAfter) },
			"no majority: 1 of 3 nodes are heard; fit []"},
		{"two are quiet, with an external NATS", func(s *scene) {
			s.b.fallSilent(quietAfter)
			s.c.fallSilent(quietAfter)
			s.isExternal = true
		}, "fit []"},
		{"the external NATS is lost", func(s *scene) { s.isDisconnected, s.sinceOwnBeat = true, quietAfter },
			"the connection to NATS is lost"},
		{"it was lost a moment ago", func(s *scene) { s.isDisconnected, s.sinceOwnBeat = true, time.Second }, ""},
		{"one is silent for long", func(s *scene) { s.b.fallSilent(gone) }, "b has sent no heartbeat for 10s; fit [ac]"},
		{"it is gone already", func(s *scene) { s.b.fallSilent(gone); s.b.Live = false }, "fit [ac]"},
		{"its next process catches up", func(s *scene) { s.b.absence = gone }, "b has sent no heartbeat for 10s"},
		{"another node leads", func(s *scene) { s.b.fallSilent(gone); s.leader.Node = "c" }, "fit [ac]"},
		{"the leader is silent for long", func(s *scene) { s.b.fallSilent(gone); s.leader.Node = "b" },
			"takes the lead; fit [ac]"},
		{"the leader has a new epoch", func(s *scene) { s.b.Epoch, s.leader.Node = 2, "b" }, "takes the lead"},
		{"the first node tries first", func(s *scene) { s.leader, s.listened = nodeEpoch{}, 0 }, "takes the lead"},
		{"the second node waits", func(s *scene) { s.leader, s.listened, s.self.Node = nodeEpoch{}, 0, "b" }, ""},
		{"it was declared gone", func(s *scene) { s.b.fallSilent(gone); s.b.declared = 1 }, "fit [ac]"},

		{"a majority misses a quiet one", func(s *scene) { s.b.fallSilent(quietAfter); s.c.beat.Misses = []string{"b"} },
			"fit [ac]; lost [b]"},
		{"only the other node misses it", func(s *scene) { s.c.beat.Misses = []string{"b"} }, ""},
		{"a quiet one has missed it", func(s *scene) {
			s.b.end()
			s.c.fallSilent(quietAfter)
			s.c.beat.Misses = []string{"b"}
		}, "fit []"},
		{"one has ended for this node only", func(s *scene) { s.b.end() }, "fit [ac]"},
		{"it has ended for a majority", func(s *scene) { s.b.end(); s.c.beat.Misses = []string{"b"} },
			"fit [ac]; lost [b]"},
		{"it was the leader", func(s *scene) { s.b.end(); s.c.beat.Misses, s.leader.Node = []string{"b"}, "b" },
			"takes the lead; fit [ac]; lost [b]"},
		{"it is heard again", func(s *scene) {
			s.b.end()
			s.b.heard, s.c.beat.Misses = s.b.ended.Add(time.Second), []string{"b"}
		}, ""},

		{"writes are stuck", func(s *scene) { s.stuck = 13 * time.Second }, "no write has been replicated for 13s"},
		{"they wait for slow disks", func(s *scene) { s.stuck, s.slow = 13*time.Second, time.Second }, ""},
		{"they wait for a successor", func(s *scene) { s.stuck, s.sinceResigned = 13*time.Second, 0 }, ""},
		{"they were refused before", func(s *scene) { s.stuck, s.sinceResigned, s.isRefused = 13*time.Second, 0, true },
			"no write has been replicated for 13s"},

		{"a disk is slow", func(s *scene) { s.b.slowSync = 2 * time.Second }, "fit [ac]"},
		{"a disk hangs", func(s *scene) { s.b.beat.DiskWait = hung }, "fit [ac]; unfit [b]; 1 hung"},
		{"disks may hang for ever", func(s *scene) { s.b.beat.DiskWait, s.diskTimeout = hung, -1 }, ""},
		{"its node says that it leaves", func(s *scene) { s.b.beat.Leaves = true }, "fit [ac]; unfit [b]; 1 hung"},
		{"its node has left", func(s *scene) { s.b.beat.Leaves = true; s.b.fallSilent(leavingTimeout) },
			"b has left, because its disk hangs; fit [ac]; unfit [b]; 1 hung"},
		{"the own disk hangs", func(s *scene) { s.a.beat.DiskWait, s.c.beat.DiskWait = hung, 2*time.Second },
			"leaves; fit [bc]; unfit [a]; 1 hung"},
		{"a second disk begins to hang", func(s *scene) { s.a.beat.DiskWait, s.b.beat.DiskWait = 10*hung, hung/2 },
			"fit []; unfit [a]; 1 hung"},
		{"the own disk hangs, and nobody is heard", func(s *scene) {
			s.a.beat.DiskWait, s.b.beat.DiskWait = hung, hung
			s.b.fallSilent(quietAfter)
			s.c.fallSilent(quietAfter)
		}, "no majority: 1 of 3 nodes are heard; fit []; unfit [a]; 1 hung"},
		{"that lasts", func(s *scene) {
			s.a.beat.DiskWait = 2 * hung
			s.b.fallSilent(quietAfter)
			s.c.fallSilent(quietAfter)
		}, "no majority: 1 of 3 nodes are heard; leaves; fit []; unfit [a]; 1 hung"},

		{"a link is cut", func(s *scene) { s.cuts = []link{{"a", "b"}} }, "fit [c]; unfit [ab]"},
		{"no node has all links", func(s *scene) { s.cuts = []link{{"a", "b"}, {"b", "c"}} }, "fit []; unfit [abc]"},
		{"this end cannot write", func(s *scene) { s.cuts, s.stuck = []link{{"a", "b"}}, quietAfter },
			"fit [c]; unfit [ab]; is stranded"},
		{"another node could not for long", func(s *scene) { s.b.beat.Stranded, s.b.absence = true, gone },
			"b cannot reach some other nodes, and could not write for 10s"},
		{"it does not know that it is gone", func(s *scene) { s.b.beat.Stranded, s.b.Live = true, false }, "fences [{b 1}]"},

		{"a disk has less room", func(s *scene) { s.c.beat.Disk.Free = 500 }, "c is fullest"},
		{"an alarm goes first", func(s *scene) { s.c.beat.Disk.Free, s.b.beat.Disk.Alarm = 500, true }, "b is fullest"},
		{"the alarm is of an earlier epoch", func(s *scene) { s.b.beat.Disk.Alarm, s.b.Epoch = true, 2 }, ""},
		{"its node is gone", func(s *scene) { s.b.beat.Disk.Alarm, s.b.Live = true, false }, ""},
	} {
		s := calmScene()
		c.change(s)
		if got := s.decisions(); got != c.want {
			t.Errorf("%s:\n got %q\nwant %q", c.name, got, c.want)
		}
	}
}
