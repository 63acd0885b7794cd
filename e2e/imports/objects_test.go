package imports_test

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// These tests are about the objects of two joined sides. Time is simulated.

func (s rabbitSide) remove(path string) {
	s.t.Helper()
	req, _ := http.NewRequestWithContext(s.t.Context(), http.MethodDelete, "http://guest:guest@"+s.http+"/api/"+path, nil)
	res, err := http.DefaultClient.Do(req)
	if must(s.t, err); res.Body.Close() != nil || res.StatusCode >= 300 {
		s.t.Fatalf("DELETE %s: %s", path, res.Status)
	}
}

func (s rabbitSide) hasBinding(queue, key string) bool {
	type binding struct {
		Key string `json:"routing_key"`
	}
	var all []binding
	return s.get("queues/shop/"+queue+"/bindings", &all) == nil && slices.Contains(all, binding{key})
}

func (s rabbitSide) awaitBinding(queue, key string) {
	s.t.Helper()
	awaitTrue(s.t, "the binding "+key+" at "+s.http, func() bool { return s.hasBinding(queue, key) })
}

func awaitTrue(t *testing.T, what string, is func() bool) {
	t.Helper()
	awaitLong(t, what, func() error {
		if !is() {
			time.Sleep(time.Second)
			return errors.New("not yet")
		}
		return nil
	})
}

func (j joinedSides) finish() {
	j.t.Helper()
	j.there.remove("connections/username/mover")
	importSays(j.t, j.b, "rabbitmq http://mover:"+sourcePassword+"@"+j.there.http+" -vhosts shop -finish", 0, "no longer joined")
}

func TestRemovingOneOfTwoDifferingCopiesSparesTheOther(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	names := []string{"seen", "unseen", "undone"}
	j := newJoinedSides(t, map[string]amqp.Table{"seen": nil, "unseen": nil, "undone": nil})
	j.join("")()
	ch := j.there.channel()
	for _, name := range names {
		j.there.remove("queues/shop/" + name)
		client.Declare(t, ch, name, amqp.Table{"x-queue-type": "quorum"})
		must(t, ch.QueueBind(name, name+".#", "events", false, nil))
	}
	j.here.remove("queues/shop/unseen")
	defer j.join("")()
	j.statusShows("queue seen must wait: it is (classic", "queue undone must wait")
	j.here.remove("queues/shop/seen")
	j.there.remove("queues/shop/undone")
	j.statusShows("queue seen may move", "queue unseen may move", "queue undone may move")
	for name, want := range map[string]string{"seen": "quorum", "unseen": "quorum", "undone": "classic"} {
		for _, s := range []rabbitSide{j.here, j.there} {
			var q struct{ Type string }
			if err := s.get("queues/shop/"+name, &q); err != nil || q.Type != want {
				t.Errorf("%s is a %s queue at %s: %v", name, q.Type, s.http, err)
			}
			s.awaitBinding(name, name+".#")
		}
	}
}

// ruleBodies has a rule of each kind that follows the source. Each body has a number.
var ruleBodies = [][2]string{
	{"users/app", `{"password": "secret", "tags": "tag%d"}`},
	{"user-limits/app/max-channels", `{"value": %d}`},
	{"permissions/shop/app", `{"configure": "%d", "write": "", "read": ""}`},
	{"topic-permissions/shop/app", `{"exchange": "events", "write": "%d", "read": ""}`},
	{"policies/shop/plain", `{"pattern": "none", "definition": {"max-length": %d}}`},
	{"operator-policies/shop/cap", `{"pattern": ".*", "definition": {"max-length": %d}}`},
	{"vhost-limits/shop/max-queues", `{"value": %d}`},
}

// rules returns what a side has of ruleBodies.
func (s rabbitSide) rules() string {
	var file struct {
		Users, Permissions, Policies, Parameters []map[string]any
		Topics                                   []map[string]any `json:"topic_permissions"`
	}
	must(s.t, s.get("definitions", &file))
	return fmt.Sprint(slices.DeleteFunc(slices.Concat(file.Users, file.Permissions, file.Topics, file.Policies, file.Parameters),
		func(entry map[string]any) bool {
			return entry["name"] == "mover" || entry["name"] == "guest" || entry["user"] != nil && entry["user"] != "app"
		}))
}

func TestEachKindOfRuleIsCreatedChangedAndDeleted(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"mail": nil})
	stop := j.join("")
	for _, isStopped := range []bool{false, true} {
		change := func(what string, do func()) {
			before := j.there.rules()
			if isStopped {
				j.statusShows("queue mail may move") // a whole round is over
				stop()
			}
			if do(); isStopped {
				stop = j.join("")
			}
			if j.there.rules() == before {
				t.Fatalf("%s has changed nothing", what)
			}
			awaitTrue(t, what, func() bool { return j.here.rules() == j.there.rules() })
		}
		for _, n := range []int{100, 200} {
			change(fmt.Sprint("the value ", n), func() {
				for _, r := range ruleBodies {
					j.there.put(r[0], fmt.Sprintf(r[1], n))
				}
			})
		}
		change("deleting all but the user", func() {
			for _, r := range ruleBodies[1:] {
				j.there.remove(r[0])
			}
		})
		change("deleting the user", func() { j.there.remove(ruleBodies[0][0]) })
		j.statusShows("queue mail may move")
	}
	j.here.put("policies/shop/own", `{"pattern": "none", "definition": {"max-length": 1}}`)
	stop()
	defer j.join("")()
	j.statusShows("queue mail may move")
	must(t, j.here.get("policies/shop/own", new(any)))
}

func TestJoiningAgainBringsNoOldStateBack(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"kept": nil, "retired": nil, "wanted": nil, "log": {"x-queue-type": "stream"}})
	for _, user := range []string{"app", "former"} {
		j.there.put("users/"+user, `{"password": "old", "tags": ""}`)
		j.there.put("permissions/shop/"+user, `{"configure": ".*", "write": ".*", "read": ".*"}`)
	}
	j.join("")()
	j.finish()
	j.here.put("users/app", `{"password": "new", "tags": ""}`)
	for _, path := range []string{"users/former", "queues/shop/retired", "queues/shop/wanted", "queues/shop/log"} {
		j.here.remove(path)
	}
	must(t, j.here.channel().QueueUnbind("kept", "kept.#", "events", nil))
	client.Declare(t, j.there.channel(), "fresh", nil)
	j.there.put("users/fresh", `{"password": "old", "tags": ""}`)
	j.there.work("wanted")

	for _, isLast := range []bool{false, true} {
		run := j.there.follow(j.b, "-both")
		j.statusShows("queue fresh may move", "queue wanted may move", "queue retired must wait: only the source has it",
			"fix the binding of 'events' to 'kept'", "user 'app': it is not the same", "user 'former': only the source has it")
		conn, err := amqp.Dial("amqp://app:new@" + j.here.amqp + "/shop")
		must(t, err)
		must(t, conn.Close())
		if isLast { // deleting the wrong copy spares the other, though the permissions go
			j.there.remove("users/app")
			forPeriods(1, func() {})
		}
		run.cancel()
		run.ends(t, 1, "left: queue 'retired'")
	}
	must(t, errors.Join(j.here.get("users/app", new(any)), j.here.get("users/fresh", new(any)), j.there.get("queues/shop/retired", new(any))))
	for _, path := range []string{"users/former", "queues/shop/retired", "queues/shop/log"} {
		if j.here.get(path, new(any)) == nil {
			t.Errorf("%s is back", path)
		}
	}
	if j.here.hasBinding("kept", "kept.#") || !j.here.hasBinding("wanted", "wanted.#") {
		t.Error("only the queue with a consumer should have its binding back")
	}

	importSays(t, j.b, "forget -vhost shop", 0)
	defer j.join("")()
	j.here.awaitQueues(true, "retired", "log")
	must(t, j.here.get("users/former", new(any)))
}

func TestTheLockOutlastsAPolicyThatLetsAllQueuesExpire(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, nil)
	j.there.put("policies/shop/tidy", fmt.Sprintf(`{"pattern": ".*", "definition": {"expires": %d}}`, joinedExpiry.Milliseconds()))
	first := j.there.follow(j.b, "-both")
	first.soonSays(t, joined)
	second := j.there.follow(j.b, "-both")
	second.soonSays(t, "is on standby")
	must(t, j.there.channel().Publish("", "polylog.lock", false, false, amqp.Publishing{}))
	forPeriods(2, func() {})
	if second.says(joined) == nil || first.says("is not joined, so") == nil {
		t.Fatalf("the first copy has lost its lock: %v", first.says("(its output)"))
	}
	second.cancel()
	second.ends(t, 0)
	first.cancel()
	first.ends(t, 0)
}

func TestWhatIsDeletedJustAfterItsCopyDoesNotReturn(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"jobs": nil})
	j.there.put("policies/shop/cap", `{"pattern": "none", "definition": {"max-length": 1}}`)
	j.join("")()
	j.finish()
	ch, arguments := j.there.channel(), amqp.Table{"region": "north"}
	must(t, ch.QueueBind("jobs", "early", "amq.headers", false, arguments))
	defer j.join("")()
	j.there.remove("policies/shop/cap")
	must(t, j.here.channel().QueueUnbind("jobs", "early", "amq.headers", arguments))
	client.Declare(t, ch, "brief", nil)
	must(t, ch.QueueBind("jobs", "brief", "amq.headers", false, arguments))
	await(t, "the copies", func() error { // it asks more often than the command looks
		if !j.here.hasBinding("jobs", "brief") {
			return errors.New("the binding is missing")
		}
		return j.here.get("queues/shop/brief", new(any))
	})
	must(t, ch.QueueUnbind("jobs", "brief", "amq.headers", arguments))
	j.there.remove("queues/shop/brief")
	awaitTrue(t, "the deletions", func() bool {
		return !j.there.hasBinding("jobs", "early") && !j.here.hasBinding("jobs", "brief") &&
			j.here.get("queues/shop/brief", new(any)) != nil && j.here.get("policies/shop/cap", new(any)) != nil
	})
}

// RabbitMQ deletes a vhost in this order.
func TestAVhostThatIsBeingDeletedDeletesNothingHere(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"jobs": nil})
	j.there.put("users/app", `{"password": "secret", "tags": ""}`)
	j.there.put("permissions/shop/app", `{"configure": ".*", "write": ".*", "read": ".*"}`)
	run := j.there.follow(j.b, "-both")
	j.statusShows("queue jobs may move")
	for _, path := range []string{"permissions/shop/mover", "permissions/shop/app", "queues/shop/jobs"} {
		j.there.remove(path)
	}
	forPeriods(1, func() {})
	must(t, errors.Join(j.here.get("queues/shop/jobs", new(any)), j.here.get("permissions/shop/app", new(any))))
	run.cancel()
	<-run.status
}

func TestAQueueIsNotDeletedWhileAPollerHoldsItsMessage(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"jobs0": nil, "jobs1": nil})
	defer j.join("")()
	sides := []rabbitSide{j.here, j.there}
	for i, near := range sides {
		ch, name := near.channel(), fmt.Sprint("jobs", i)
		must(t, publishNumbered(ch, name, 0, 1))
		held, _, err := ch.Get(name, false)
		must(t, err)
		sides[1-i].remove("queues/shop/" + name)
		time.Sleep(5 * time.Second)
		must(t, held.Nack(false, true))
		sides[1-i].awaitQueues(true, name)
	}
}

func TestACopyThatIsDeclaredOtherwiseUnbindsNothing(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"mail": nil})
	for _, c := range [][2]string{
		{"exchanges/shop/events", `{"type": "direct", "durable": true}`},
		{"queues/shop/mail", `{"durable": true, "arguments": {"x-max-length": 5}}`},
	} {
		stop := j.join("")
		j.statusShows("queue mail may move")
		stop()
		j.here.remove(c[0])
		j.here.put(c[0], c[1])
		stop = j.join("")
		j.statusShows("queue mail must wait")
		time.Sleep(3 * time.Second)
		if !j.there.hasBinding("mail", "mail.#") {
			t.Fatalf("another %s has unbound the source's", c[0])
		}
		j.here.remove(c[0])
		j.statusShows("queue mail may move")
		j.here.awaitBinding("mail", "mail.#")
		stop()
	}
}

func TestNoLaterImportBringsARevokedUserBack(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"mail": nil})
	j.there.put("users/app", `{"password": "old", "tags": ""}`)
	j.there.put("permissions/shop/app", `{"configure": ".*", "write": ".*", "read": ".*"}`)
	stop := j.join("")
	j.statusShows("queue mail may move")
	stop()
	j.here.remove("users/app")
	run := j.there.follow(j.b, "-both")
	j.statusShows("queue mail may move", "user 'app': only the source has it")
	run.cancel()
	<-run.status
	j.finish()
	j.there.put("vhosts/next", `{}`)
	j.there.put("users/newcomer", `{"password": "new", "tags": ""}`)
	for _, user := range []string{"newcomer", "mover"} {
		j.there.put("permissions/next/"+user, `{"configure": ".*", "write": ".*", "read": ".*"}`)
	}
	j.there.put("queues/next/jobs", `{"durable": true}`)
	for _, flags := range []string{"shop -finish", "shop", "next -finish", "shop|next"} {
		importSays(t, j.b, "rabbitmq http://mover:"+sourcePassword+"@"+j.there.http+" -vhosts "+flags, 0, "vhost 'shop' has migrated with -both")
	}
	must(t, j.here.get("permissions/next/newcomer", new(any)))
	j.join("-vhosts next")()
	if j.here.get("users/app", new(any)) == nil {
		t.Error("the user is back")
	}
}

func TestAnEmptyQueueThatHasExpiredOrWasDeletedIsNotLeft(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"empty": expiring, "filled": expiring, "deleted": nil})
	j.join("")()
	j.here.remove("queues/shop/deleted")
	ch := j.there.channel()
	must(t, publishNumbered(ch, "filled", 0, 1))
	forPeriods(3, func() {
		client.Ready(t, ch, "empty")
		client.Ready(t, ch, "filled")
	})
	client.Ready(t, ch, "empty")
	client.Ready(t, ch, "filled")
	j.here.awaitQueues(false, "empty", "filled")
	j.there.remove("connections/username/mover")
	importSays(t, j.b, "rabbitmq http://mover:"+sourcePassword+"@"+j.there.http+" -vhosts shop -finish", 1,
		"left: queue 'filled'", "declare it here", "has left 1 object")
}

func TestAFollowerWaitsForASideThatIsAwayAtItsStart(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"jobs": nil})
	importSays(t, j.b, "rabbitmq http://mover:wrong@"+j.there.http+" -follow -both", 1, "refuses the user")
	for _, flags := range []string{"-both", ""} {
		must(t, errors.Join(j.source.Kill(), j.b.Kill()))
		run := startImport(t, j.b, "rabbitmq http://mover:"+sourcePassword+"@"+j.there.http+" -vhosts shop -follow "+flags)
		run.soonSays(t, "trying again")
		must(t, j.b.Start())
		time.Sleep(40 * time.Second) // longer than -patience
		must(t, j.source.Start())
		run.soonSays(t, "definitions imported")
		run.cancel()
		run.ends(t, 0)
	}
}

func TestAMoveCanBeFinishedAfterAllQueuesOfTheSourceHaveGone(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	j := newJoinedSides(t, map[string]amqp.Table{"jobs": nil})
	j.join("")()
	j.there.remove("queues/shop/jobs")
	j.finish()
}
