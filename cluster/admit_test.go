package cluster

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore"
)

func TestGreetingsThatKeepANodeOut(t *testing.T) {
	member, recovered := home{Node: "n1", Identity: "old", Epoch: 2}, home{Replaces: "old"}
	removed := greeting{Identity: "old", JoinInfo: &joinInfo{Removed: []string{"n1"}}}
	for name, c := range map[string]struct {
		own   home
		other greeting
		want  string
	}{
		"a fellow member":         {member, greeting{Identity: "old", JoinInfo: &joinInfo{}}, ""},
		"a taken name":            {home{}, greeting{Node: "n1"}, "another process is already running as node 'n1'"},
		"another cluster":         {member, greeting{Identity: "new", JoinInfo: &joinInfo{}}, "belongs to another cluster"},
		"a stranger that waits":   {member, greeting{Identity: "new"}, ""},
		"removed":                 {member, removed, "was removed"},
		"replaced":                {member, greeting{Node: "n1", Identity: "old", JoinInfo: &joinInfo{Epoch: 3}}, "was replaced"},
		"no epoch was noted":      {home{Node: "n1", Identity: "old"}, greeting{Node: "n1", Identity: "old", JoinInfo: &joinInfo{Epoch: 3}}, "give each node a unique"},
		"removed and emptied":     {home{}, removed, ""},
		"not emptied":             {member, greeting{Replaces: "old"}, "start this node with an empty one"},
		"another was not emptied": {recovered, greeting{Identity: "old"}, "still follows the previous replicated log"},
		"the others may be sound": {recovered, greeting{Identity: "old"}, "If most of them still have their disks, the safe step"},
		"the others are sound":    {recovered, greeting{Identity: "old", JoinInfo: &joinInfo{}}, "have newer data. The safe step is to move THIS"},
		"the cost of going back":  {recovered, greeting{Identity: "old", JoinInfo: &joinInfo{}}, "loses all writes confirmed since"},
		"a restored node waits":   {member, greeting{Node: "n3", Replaces: "old"}, "safe step is to start 'n3' with an empty"},
		"a restored cluster runs": {member, greeting{Identity: "new", Replaces: "old"}, "may hold newer data. To use the restored data"},
		"recovered long ago":      {home{Identity: "new", Replaces: "old"}, greeting{Identity: "old"}, ""},
	} {
		t.Run(name, func(t *testing.T) { wantError(t, c.other.checkConflict(&Options{Node: "n1"}, c.own), c.want) })
	}
}

func TestAServerKeepsItsStoreUnlessAllMembersDenyItsVote(t *testing.T) {
	knows, denies := greeting{JoinInfo: &joinInfo{Voters: []natsd.VoterID{natsd.VoterOf("s")}}}, greeting{JoinInfo: &joinInfo{}}
	if isRemovedVoter("s", []greeting{{}}) || isRemovedVoter("s", []greeting{denies, knows}) || !isRemovedVoter("s", []greeting{{}, denies}) {
		t.Error("the vote is judged wrongly")
	}
}

// In a directory of the first release only the log says whose it is.
func TestADirectoryWithoutAHomeFileHasAnOwner(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	serveAlone(t, dir, func(s *logstore.Store) {
		put(t, s, roster.MemberPrefix+"n1", []byte(`{"name":"n1","server":"n1-abc"}`))
	})
	wantError(t, home{server: "n1-abc"}.check(&Options{Dir: dir, Node: "n1"}), "")
	wantError(t, home{server: "n1-abc"}.check(&Options{Dir: dir, Node: "n2"}), "belongs to node 'n1'")
	wantError(t, home{server: "n1-neverjoined"}.check(&Options{Dir: dir, Node: "n2"}), "")
}

func TestWrongStartsAreRefusedBeforeTheyVote(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.goneAfter = 10 * time.Second
	c.start()
	first, last := c.nodes[0], c.nodes[2]
	server := last.p.b.name
	last.stop()
	last.scoutLimit = time.Minute
	refused := func(text string, change func(*Options)) {
		t.Helper()
		o := last.options()
		change(&o)
		p, err := Start(o)
		if wantError(t, err, text); err == nil {
			must(t, p.Close())
		}
	}
	refused("belongs to node 'n3'", func(o *Options) { o.Node = "n4" })
	refused("belongs to the cluster 'test'", func(o *Options) { o.Name = "other" })
	empty := t.TempDir()
	refused("another process is already running as node 'n1'", func(o *Options) { o.Node, o.Dir = "n1", empty })
	if _, err := os.Stat(filepath.Join(OrderDir(empty), nameFile)); err == nil || len(first.p.b.voters()) > 3 {
		t.Errorf("the refused process had a server; the voters are %v", first.p.b.voters())
	}

	c.await("n3 is removed and has no vote", func() bool {
		first.n.Remove(t.Context(), "n3") // it fails until n3 is declared gone
		a, b := first.n.joinInfo(), c.nodes[1].n.joinInfo()
		return a != nil && b != nil && isRemovedVoter(server, []greeting{{JoinInfo: a}, {JoinInfo: b}})
	})
	refused("was removed from the cluster", func(*Options) {})

	// Without the file, the directory is that of a process that died before it had joined.
	must(t, os.Remove(filepath.Join(OrderDir(last.dir), homeFile)))
	must(t, last.start(limited(t)))
	c.awaitOwnVoters()
	c.equal()
}

func TestAStartTriesSilentSeedsAgain(t *testing.T) {
	for _, c := range []struct {
		failure             error
		answersWithin       time.Duration
		wantTries, wantSeen int
	}{
		{os.ErrDeadlineExceeded, 2 * dialLimit, 2, 1},
		{os.ErrDeadlineExceeded, time.Hour, 3, 0},
		{syscall.ECONNREFUSED, time.Hour, 1, 0},
	} {
		tries := 0
		seen := countListening([]string{"seed"}, scoutLimit, func(_, _ string, wait time.Duration) (net.Conn, error) {
			tries++
			if wait < c.answersWithin {
				return nil, &net.OpError{Op: "dial", Err: c.failure}
			}
			conn, _ := net.Pipe()
			return conn, nil
		})
		if tries != c.wantTries || seen != c.wantSeen {
			t.Errorf("%+v: %d tries have found %d seeds", c, tries, seen)
		}
	}
}

func TestSettingsThatDifferAreNamed(t *testing.T) {
	with := func(name, retention string) Member {
		settings := encodeSettings(map[string]string{"retention.time": retention, "vhosts": "/"})
		return Member{Name: name, Serves: map[string]string{settingsEntry: settings}}
	}
	got := differingSettings([]Member{with("n1", "7d"), with("n2", "1h"), with("n3", "7d"), {Name: "older"}})
	if len(got) != 1 || !strings.HasPrefix(got[0], "retention.time differs (1h on n2; 7d on n1, n3)") {
		t.Errorf("the warnings are %q", got)
	}
}
