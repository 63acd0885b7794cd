package queue

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
)

// A scene in testdata teaches one rule. A line that begins with ">" is a command, and the indented
// lines below it say what happened. Each queue that the command has changed is then shown as the
// log has it: its records, its cursor and its records in the index topic.
//
//	declare ARGUMENT=VALUE...
//	publish BODY...                  a body such as "a/500" expires after 500 ms
//	take WHO N, get WHO              as a consumer with credit for N messages, or by basic.get
//	ack WHO BODY...
//	nack, reject WHO BODY...         both requeue, and reject counts as a failure
//	discard WHO BODY...              a reject without requeue
//	close WHO, lose WHO              its channel closes, or its connection breaks
//	pass DURATION                    the clock moves, and the node's periodic work is done
//	crash, restart                   the process ends at once, or in order, and starts again
//	purge, pause, resume, redrive, replay OFFSET
//	move, commit OFFSET, move-back   to the Kafka group "g", and back
//	count                            what the node says of the queue
//
// A command is about the queue "q", unless it has a word such as "@dead".

var updates = flag.Bool("update", false, "write what happened into the scenes of testdata, to be read before it is kept")

// sceneStand is a node on which a scene is played.
type sceneStand struct {
	movingStand
	work    sync.WaitGroup // what the view does in the background
	expirer *Expirer
	retrier *Retrier
	actors  map[string]*actor
	queues  []string            // in the order of their declaration
	shown   map[string][]string // each queue as it was last shown
	said    []string            // what happened since the last command
}

// actor is a consumer. It keeps the leases of settled messages, so that it can use one too late.
type actor struct {
	*Holder
	leases map[string]Lease // by body
}

func newSceneStand(t *testing.T) *sceneStand {
	s := &sceneStand{shown: map[string][]string{}}
	s.movingStand = withGroups(newStand(t, s.options))
	s.begin()
	return s
}

func (s *sceneStand) options(o *Options) { o.Go = s.work.Go }

// begin makes what lasts as long as the node's process.
func (s *sceneStand) begin() {
	s.expirer, s.retrier, s.actors = s.v.NewExpirer(), s.v.NewRetrier(), map[string]*actor{}
}

func (s *sceneStand) startAgain() {
	s.topics, s.v = s.open("n1", s.options)
	s.v.AttachGroups(s.groups)
	s.begin()
}

func (s *sceneStand) say(format string, args ...any) {
	s.said = append(s.said, fmt.Sprintf(format, args...))
}

func (s *sceneStand) actor(name string) *actor {
	if s.actors[name] == nil {
		s.actors[name] = &actor{s.v.NewHolder(name, func(*Queue, *Consumer) { s.say("%s has timed out", name) }), map[string]Lease{}}
	}
	return s.actors[name]
}

func (s *sceneStand) integer(word string) int64 {
	n, err := strconv.ParseInt(word, 10, 64)
	s.check(err)
	return n
}

func (s *sceneStand) play(command string) {
	queue, words := "q", strings.Fields(command)
	if i := slices.IndexFunc(words, func(w string) bool { return w[0] == '@' }); i >= 0 {
		queue, words = words[i][1:], slices.Concat(words[:i], words[i+1:])
	}
	if err := s.do(words[0], queue, words[1:]); err != nil {
		s.say("refused: %v", err)
	}
	s.work.Wait()
	s.check(commitDurable(s.store))
	for _, name := range s.queues {
		if now := s.describe(name); !slices.Equal(now, s.shown[name]) {
			s.said, s.shown[name] = append(s.said, now...), now
		}
	}
}

func (s *sceneStand) do(verb, queue string, args []string) (err error) {
	ctx := s.t.Context()
	switch verb {
	case "declare":
		s.declareWith(queue, args)
	case "publish":
		s.publishEach(queue, args)
	case "take":
		s.take(queue, args[0], int(s.integer(args[1])))
	case "get":
		if g, ok := s.tryGet(queue, s.actor(args[0]).Holder); ok {
			s.receive(args[0], g)
		} else {
			s.say("%s finds no more", args[0])
		}
	case "ack":
		return s.actor(args[0]).Settle(ctx, s.leases(args))
	case "nack":
		return s.actor(args[0]).Requeue(ctx, s.leases(args), Nacked)
	case "reject":
		return s.actor(args[0]).Requeue(ctx, s.leases(args), Rejected)
	case "discard":
		return s.actor(args[0]).Discard(ctx, s.leases(args))
	case "close":
		return s.end(args[0], ChannelClosed)
	case "lose":
		return s.end(args[0], ConnectionLost)
	case "pass":
		return s.pass(args[0])
	case "crash":
		s.startAgain()
	case "restart":
		for _, name := range slices.Sorted(maps.Keys(s.actors)) {
			s.check(s.end(name, BrokerClosed))
		}
		s.check(s.v.Close(ctx))
		s.startAgain()
	case "purge":
		var n int64
		if n, err = s.v.Purge(ctx, "/", queue, ""); err == nil {
			s.say("%d purged", n)
		}
	case "pause":
		return s.find(queue).Pause(ctx)
	case "resume":
		return s.find(queue).Resume(ctx)
	case "redrive":
		_, err = s.find(queue).Redrive(ctx, "", 100)
	case "replay":
		return s.find(queue).Replay(ctx, Position{Offset: s.integer(args[0])})
	case "move":
		var done Moved
		if done, err = s.tryMove(2 * time.Minute); err == nil {
			s.say("the group begins at %d", done.Partitions[0].Offset)
		}
	case "commit":
		s.commitOffset(s.integer(args[0]))
	case "move-back":
		s.moveBack()
	case "count":
		s.count(queue)
	default:
		s.t.Fatalf("%q is no command", verb)
	}
	return err
}

func argumentPairs(args []string) (pairs []any) {
	for _, arg := range args {
		name, value, _ := strings.Cut(arg, "=")
		if n, err := strconv.Atoi(value); err == nil {
			pairs = append(pairs, name, n)
		} else if value == "true" {
			pairs = append(pairs, name, true)
		} else {
			pairs = append(pairs, name, value)
		}
	}
	return pairs
}

func (s *sceneStand) declareWith(queue string, args []string) {
	s.declare(queue, argumentPairs(args)...)
	s.queues, s.shown[queue] = append(s.queues, queue), s.describe(queue)
}

func (s *sceneStand) publishEach(queue string, bodies []string) {
	for _, body := range bodies {
		if strings.Contains(body, "/") {
			s.publishExpiring(queue, 0, body)
		} else if s.offer(queue, body) > 0 {
			s.say("'%s' is refused", body)
		}
	}
}

func (s *sceneStand) take(queue, who string, n int) {
	for a := s.actor(who); n > 0; {
		taken := s.takeSome(queue, a.Holder, n)
		if len(taken) == 0 {
			s.say("%s finds no more", who)
			return
		}
		for _, g := range taken {
			s.receive(who, g)
		}
		n -= len(taken)
	}
}

func (s *sceneStand) receive(who string, g got) {
	mark := ""
	if g.redelivered {
		mark = " redelivered"
	}
	s.say("%s gets %d '%s'%s%s", who, g.offset, g.body, mark, countersText(g.acquired, g.failed))
	s.actor(who).leases[g.body] = g.lease
}

// leases takes an actor's name and bodies.
func (s *sceneStand) leases(args []string) (ls []Lease) {
	for _, body := range args[1:] {
		l, has := s.actor(args[0]).leases[body]
		if !has {
			s.t.Fatalf("%s never had %q", args[0], body)
		}
		ls = append(ls, l)
	}
	return ls
}

func (s *sceneStand) end(who string, why Why) error {
	defer delete(s.actors, who)
	return s.actor(who).Close(s.t.Context(), why)
}

func (s *sceneStand) pass(duration string) error {
	d, err := time.ParseDuration(duration)
	s.check(err)
	s.expireAfter(s.expirer, d.Milliseconds())
	s.retryAfter(s.retrier, 0)
	_, err = s.v.Sweep(s.t.Context())
	return err
}

func (s *sceneStand) count(queue string) {
	s.say("%d ready", s.ready(queue))
	q := s.find(queue)
	if n := q.Delayed(); n > 0 {
		s.say("%d waiting for a retry", n)
	}
	if n := s.v.ParkedLetters(q.Topic()); n > 0 {
		s.say("%d parked", n)
	}
	requeueCount := q.Topic().Returns()
	for _, reason := range slices.Sorted(maps.Keys(requeueCount)) {
		s.say("%d returned: %s", requeueCount[reason], reason)
	}
	for _, e := range q.Topic().Ends() {
		s.say("%d ended: %v, %v", e.Messages, e.Reason, e.Outcome)
	}
}

// describe reads only the log, so it expires nothing.
func (s *sceneStand) describe(queue string) []string {
	t, err := s.topics.Find("/", queue)
	s.check(err)
	cursors, err := s.v.readCursors(t)
	s.check(err)
	var records []string
	for it, err := range new(finder).between(s.store, t.Shards[0], 0, maxOffset) {
		s.check(err)
		records = append(records, fmt.Sprintf("%d:%s", it.offset, it.rec.Value))
	}
	lines := []string{fmt.Sprintf("%s has %s, cursor %d", queue, cmp.Or(strings.Join(records, " "), "no records"), cursors[0].at)}
	for _, e := range s.indexRecords() {
		if e.Queue == queue {
			lines = append(lines, "  "+entryText(e))
		}
	}
	return lines
}

func entryText(e claims.Entry) string {
	var ranges []string
	for _, r := range e.Ranges {
		text := fmt.Sprintf("[%d,%d)", r[0], r[0]+r[1])
		if len(r) >= 4 {
			text += countersText(uint32(r[2]), uint32(r[3]))
		}
		if len(r) == 5 {
			text += " interrupted"
		}
		ranges = append(ranges, text)
	}
	if e.Holder != "" {
		e.Kind += " of " + e.Holder
	}
	return e.Kind + " " + strings.Join(ranges, ", ")
}

func countersText(acquired, failed uint32) string {
	if acquired == 0 && failed == 0 {
		return ""
	}
	return fmt.Sprintf(" acquired=%d failed=%d", acquired, failed)
}

func TestScenes(t *testing.T) {
	t.Parallel()
	eachScene(t, "testdata", func(t *testing.T, file string) {
		s := newSceneStand(t)
		checkScene(t, file, func(command string) []string {
			s.said = nil
			s.play(command)
			return s.said
		})
	})
}

func eachScene(t *testing.T, folder string, run func(t *testing.T, file string)) {
	files, err := filepath.Glob(folder + "/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scenes: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			t.Parallel()
			run(t, file)
		})
	}
}

// checkScene plays the commands of a file, and compares what happened with the rest of it.
func checkScene(t *testing.T, file string, play func(command string) []string) {
	script, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	for line := range strings.Lines(string(script)) {
		if strings.HasPrefix(line, "    ") {
			continue // written anew
		}
		out.WriteString(line)
		if command, ok := strings.CutPrefix(strings.TrimSpace(line), "> "); ok {
			for _, said := range play(command) {
				fmt.Fprintf(&out, "    %s\n", said)
			}
		}
	}
	if *updates {
		if err := os.WriteFile(file, out.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	want, got := strings.Split(string(script), "\n"), strings.Split(out.String(), "\n")
	for i := range max(len(want), len(got)) {
		if i >= len(want) || i >= len(got) || want[i] != got[i] {
			t.Fatalf("line %d: the scene says\n%s\nand what happened is\n%s", i+1, excerpt(want, i), excerpt(got, i))
		}
	}
}

func excerpt(lines []string, from int) string {
	return strings.Join(lines[min(from, len(lines)):min(from+4, len(lines))], "\n")
}
