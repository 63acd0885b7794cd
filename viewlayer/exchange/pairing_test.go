package exchange

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/racetest"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func configOf(settings ...string) map[string]string {
	config := map[string]string{}
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		config[name] = value
	}
	return config
}

func kafkaSpec(name string, settings ...string) topic.Spec {
	return topic.Spec{
		Namespace: "/", Name: name, Partitions: 1, AckPolicy: topic.Retain, Durable: true, Pairable: true,
		Implicit: topic.ImplicitKafka, Config: configOf(settings...),
	}
}

func queueSpec(name string) topic.Spec {
	return topic.Spec{Namespace: "/", Name: name, Partitions: 1, AckPolicy: topic.Delete, Durable: true}
}

func (s *stand) add(spec topic.Spec) *topic.Topic {
	t, err := s.topics.Create(s.t.Context(), spec)
	s.must(err)
	return t
}

func (s *stand) pair(p Pairing) Paired {
	s.t.Helper()
	done, err := s.Pair(s.t.Context(), PairRequest{Pairing: p, Namespace: "/"})
	s.must(err)
	return done
}

func (s *stand) expectProblems(want ...string) {
	s.t.Helper()
	var got []string
	s.PairingProblems("/", func(_ string, _ *topic.Topic, cause string) { got = append(got, cause) })
	if !slices.EqualFunc(got, want, strings.Contains) {
		s.t.Errorf("the problems are %q, want %q", got, want)
	}
}

// tokenUser has all permissions, by a token that expires a minute from now.
func (s *stand) tokenUser(tag string, now *time.Time) *access.Principal {
	table, err := access.Open(access.Options{Store: s.store, Vhosts: []string{"/"}, Now: func() time.Time { return *now }})
	s.must(err)
	token := &access.Token{Expires: now.Add(time.Minute), Tags: []string{tag}}
	for _, permission := range []string{"configure", "write", "read"} {
		token.Scopes = append(token.Scopes, access.Scope{Permission: permission, Vhost: "*", Name: "*"})
	}
	s.resume = table.Resume
	return table.Principal(access.Identity{Name: access.TokenPrefix + "ann", Token: token}, "/", "")
}

// newShop has the topic exchange "events" with the queue "billing".
func newShop(t *testing.T) (*stand, *topic.Topic) {
	s := newStand(t)
	billing := s.add(queueSpec("billing"))
	s.declare("events", Topic)
	s.bind("events", "billing", "order.paid")
	return s, billing
}

var orders = Pairing{Exchange: "events", TopicPer: perKey, Match: `^order\.`}

func TestPairingCompletesTopicsAndCanBeRepeated(t *testing.T) {
	t.Parallel()
	s, _ := newShop(t)
	s.add(kafkaSpec("order.old", "retention.ms=5"))
	s.add(queueSpec("order.queue"))
	p := orders
	p.Partitions, p.Settings = 3, configOf("retention.ms=7")
	if done := s.pair(p); fmt.Sprint(done.Created, done.Changed) != "[order.paid] [order.old]" || len(done.Warnings) != 3 {
		t.Errorf("the first call gives %+v", done)
	}
	s.restart()
	version := s.table.Load().version
	if done := s.pair(Pairing{Exchange: "events"}); len(done.Unchanged) != 2 || s.IsOutdated(version) {
		t.Errorf("the second call gives %+v", done)
	}
	s.pair(Pairing{Exchange: "events", Settings: configOf("retention.ms=8")})
	s.add(kafkaSpec("order.new"))
	s.add(kafkaSpec("order.own", "retention.ms=9"))
	s.add(kafkaSpec("order.compacted", "cleanup.policy=compact"))
	s.add(kafkaSpec("order.elsewhere", "route.exchange=amq.topic"))
	s.add(kafkaSpec("order.*"))
	s.expect("order.new", "events", "order.new")
	var got []string
	for _, each := range s.PairedTopics("/", "events") {
		got = append(got, fmt.Sprint(each.Name, "/", len(each.Shards), "/", each.Config["retention.ms"]))
	}
	if fmt.Sprint(got) != "[order.new/3/8 order.old/1/5 order.own/3/9 order.paid/3/8]" {
		t.Errorf("the paired topics are %v", got)
	}
	s.expectProblems()
}

func TestRefusedPairingChangesNothing(t *testing.T) {
	t.Parallel()
	s, _ := newShop(t)
	s.bind("amq.direct", "billing", "billing")
	s.add(kafkaSpec("taken", "route.exchange=amq.topic"))
	keys := s.stored("")
	for want, p := range map[string]Pairing{
		"missing closing )":              {Exchange: "events", TopicPer: perKey, Match: "("},
		`routes to exchange "amq.topic"`: {Exchange: "events", TopicPer: perKey, Match: "taken"},
		`"billing", which is a queue`:    {Exchange: "amq.direct", TopicPer: perKey},
		`binding key "order.paid"`:       {Exchange: "events", TopicPer: perExchange},
		"must be key or exchange":        {Exchange: "events"},
		"no such setting":                {Exchange: "events", TopicPer: perKey, Settings: configOf("a=b")},
		"is compacted":                   {Exchange: "events", TopicPer: perKey, Settings: configOf("cleanup.policy=compact")},
		"ignores routing keys":           {Exchange: "amq.fanout", TopicPer: perKey},
		"has no bindings":                {TopicPer: perKey},
		"no exchange":                    {Exchange: "absent", TopicPer: perKey},
	} {
		_, err := s.Pair(t.Context(), PairRequest{Pairing: p, Namespace: "/"})
		if err == nil || !strings.Contains(err.Error(), want) || s.stored("") != keys {
			t.Errorf("%+v gives %v and adds %d keys, want %q", p, err, s.stored("")-keys, want)
		}
	}
}

func TestPairingSurvivesARecreatedExchangeOrIsReported(t *testing.T) {
	t.Parallel()
	s, _ := newShop(t)
	ctx := t.Context()
	s.pair(orders)
	s.must(s.Delete(ctx, "/", "events", false))
	s.expectProblems("was deleted")
	meanwhile := s.add(kafkaSpec("order.meanwhile"))
	s.declare("events", Fanout)
	s.expect("", "events", "order.paid")
	s.expectProblems("from topic to fanout")
	s.must(s.Delete(ctx, "/", "events", false))
	s.declare("events", Topic)
	s.must(s.Sweep(ctx))
	s.expect("order.meanwhile", "events", "order.meanwhile")
	s.expectProblems()

	s.must(s.Unbind(ctx, Binding{Namespace: "/", Source: "events", Destination: "order.paid", Key: "order.paid"}))
	s.must(s.topics.Alter(ctx, meanwhile, []topic.Change{{Op: topic.Reset, Name: topic.ConfigRouteExchange}}))
	s.bind("events", "billing", "refund")
	s.add(kafkaSpec("refund"))
	s.expectProblems("lost its route.exchange", "lost its binding", `"refund" is not paired yet`)
	s.pair(orders)
	s.expectProblems()

	s.pair(Pairing{Exchange: "amq.topic", TopicPer: perKey, Match: "both"})
	s.add(kafkaSpec("order.both"))
	s.expectProblems("several pairings", "several pairings")
	s.must(s.DeleteNamespace(ctx, "/", logstore.KeyAbsent("none")))
	if n := s.stored(pairingPrefix) + s.stored(pairedPrefix); n > 0 || s.Pairings("/") != nil {
		t.Errorf("the deleted vhost keeps %d keys", n)
	}
}

func TestDeletionAndUnpairingDisconnectTopics(t *testing.T) {
	t.Parallel()
	s, _ := newShop(t)
	s.pair(orders)
	s.must(s.topics.Delete(t.Context(), s.add(kafkaSpec("order.deleted"))))
	topics, err := s.Unpair(t.Context(), s.tokenUser(access.TagAdministrator, new(time.Now())), "events", false)
	s.must(err)
	s.expect("billing", "events", "order.paid")
	if len(topics) != 1 || topics[0].Latest().IsRouted() || s.add(kafkaSpec("order.later")).IsRouted() || s.stored(pairedPrefix) > 0 {
		t.Errorf("%d topics were unpaired, and %d remain", len(topics), s.stored(pairedPrefix))
	}
}

func TestPairedTopicsOfAQueueFollowExchangeBindings(t *testing.T) {
	t.Parallel()
	s, billing := newShop(t)
	s.pair(orders)
	s.add(kafkaSpec("order.eu.new"))
	s.add(kafkaSpec("order.us.new"))
	s.declare("eu", Fanout)
	s.must(s.Bind(t.Context(), Binding{Namespace: "/", Source: "events", Destination: "eu", ToExchange: true, Key: "*.eu.#"}))
	s.bind("eu", "billing", "ignored")
	s.bind("events", "billing", "refund.*")
	topics, uncovered := s.PairedTopicsFor(billing)
	if got := queueNames(&Route{Queues: topics}); got != "order.eu.new order.paid" || len(uncovered) != 1 || uncovered[0].Key != "refund.*" {
		t.Errorf("the topics are %q, and %v have none", got, uncovered)
	}
}

func TestBypassedQueuesAreFound(t *testing.T) {
	t.Parallel()
	s, _ := newShop(t)
	s.bind("amq.topic", "billing", "#")
	s.bind("amq.topic", "billing", "refund.*")
	s.pair(Pairing{Exchange: "amq.topic", TopicPer: perKey})
	topics := []*topic.Topic{s.add(kafkaSpec("intended", "route.warn=false"))}
	for _, name := range []string{"bound", "apart", "events", "refund.new", "clicks", "order.paid"} {
		topics = append(topics, s.add(kafkaSpec(name)))
	}
	s.bind("events", "intended", "#")
	s.bind("events", "bound", "order.*")
	s.bind("events", "apart", "parcel.*")
	var got []string
	for _, b := range s.FindBypasses(topics) {
		got = append(got, b.Topic.Name+">"+b.Exchange+">"+b.Queue.Name)
	}
	if fmt.Sprint(got) != "[bound>events>billing events>events>billing refund.new>amq.topic>billing order.paid>events>billing]" {
		t.Errorf("the bypasses are %v", got)
	}
}

func TestOvertakenCreationsStayPaired(t *testing.T) {
	t.Parallel()
	const paired = "declare x topic; pair x"
	racetest.Run(t, openRacer,
		racetest.Race{Before: "declare x topic", Slow: "topic e", Quick: "pair x", After: "bound x", Ends: "1"},
		racetest.Race{Before: "declare x topic", Slow: "pair x", Quick: "topic e", After: "bound x", Ends: "1"},
		racetest.Race{Before: paired, Slow: "topic e", Quick: "delete x; declare x topic", After: "bound x", Ends: "1"},
		racetest.Race{Before: paired + "; delete x", Slow: "topic e", Quick: "declare x topic", After: "bound x", Ends: "1"},
		racetest.Race{Before: paired + "; delete x", Slow: "declare x topic", Quick: "topic e", After: "bound x", Ends: "1"},
	)
}

func TestOnlyAnAdministratorsPairingOutlivesItsToken(t *testing.T) {
	t.Parallel()
	for tag, want := range map[string]string{access.TagAdministrator: "order.paid", access.TagManagement: ""} {
		s, _ := newShop(t)
		now := time.Now()
		by := s.tokenUser(tag, &now)
		_, err := s.Pair(t.Context(), PairRequest{Pairing: Pairing{Exchange: "events", TopicPer: perKey}, Namespace: "/", By: by})
		s.must(err)
		now = now.Add(time.Hour)
		s.must(s.Delete(t.Context(), "/", "events", false))
		s.declare("events", Topic)
		s.expect(want, "events", "order.paid")
	}
}

func TestPartitionsAreComparedWithTheirQueues(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("orders", Topic)
	var queues []*topic.Topic
	for _, suffix := range []string{"-0", "-1"} {
		queues = append(queues, s.add(queueSpec("billing"+suffix)))
		s.bind("orders", "billing"+suffix, "orders"+suffix)
	}
	p := Pairing{Exchange: "orders", TopicPer: perExchange, Settings: configOf("route.key=topic-partition")}
	for _, p.Partitions = range []int{1, 3} {
		if _, err := s.Pair(t.Context(), PairRequest{Pairing: p, Namespace: "/"}); !strings.Contains(fmt.Sprint(err), "use -partitions 2") {
			t.Errorf("with %d partitions: %v", p.Partitions, err)
		}
	}
	p.Partitions = 2
	s.pair(p)
	topics := s.PairedTopics("/", "orders")
	all, _ := s.CompareBindings(queues, topics)
	one, _ := s.CompareBindings(queues[:1], topics)
	if all != nil || len(one) != 1 || !strings.Contains(one[0], `"orders-1"`) {
		t.Errorf("the warnings are %q for all queues, and %q for the first", all, one)
	}
}

func (s *stand) remove(name string) {
	t, err := s.topics.Find("/", name)
	s.must(err)
	s.must(s.topics.Delete(s.t.Context(), t))
}

func TestPairingKeepsARecreatedTopic(t *testing.T) {
	t.Parallel()
	s, _ := newShop(t)
	byKey := Pairing{Exchange: "events", TopicPer: perKey}
	s.add(kafkaSpec("order.paid", "content.type=text/xml", "retention.ms=5"))
	s.pair(byKey)
	s.remove("billing")
	s.remove("order.paid")
	s.restart()
	s.expectProblems(`"order.paid" was deleted`)
	if again := s.add(kafkaSpec("order.paid")); !again.IsRouted() || again.ContentType() != "text/xml" || again.Config["retention.ms"] != "" {
		t.Errorf("the new topic has %v", again.Config)
	}
	s.expect("order.paid", "events", "order.paid")
	s.expectProblems()

	s.remove("order.paid")
	s.pair(byKey)
	s.expect("order.paid", "events", "order.paid")
	s.remove("order.paid")
	s.add(kafkaSpec("order.paid", "cleanup.policy=compact"))
	s.expectProblems("is compacted")
	s.pair(byKey)
	s.expectProblems()

	s.pair(orders)
	s.remove(s.add(kafkaSpec("order.brief")).Name)
	s.remove(s.add(kafkaSpec("order.own", "route.key=key")).Name)
	before := s.stored(deletedPrefix)
	_, err := s.Unpair(t.Context(), s.tokenUser(access.TagAdministrator, new(time.Now())), "events", false)
	if err != nil || before != 1 || s.stored(deletedPrefix) > 0 {
		t.Errorf("%d names were remembered, and %d remain: %v", before, s.stored(deletedPrefix), err)
	}
}

func TestPairingTakesRecordsOnlyIfTheDeletedExchangeHadNoQueues(t *testing.T) {
	t.Parallel()
	s, _ := newShop(t)
	s.add(kafkaSpec("results", "route.exchange=gone"))
	if produceResult(t.Context(), s.Router, false) == nil {
		t.Error("an unpaired topic takes records without its exchange")
	}
	s.remove("results")
	for _, hasQueue := range []bool{false, true, false} {
		s.declare("results", Fanout)
		s.pair(Pairing{Exchange: "results", TopicPer: perExchange})
		if hasQueue {
			s.bind("results", "billing", "")
		}
		s.must(s.Delete(t.Context(), "/", "results", false))
		s.restart()
		s.expectProblems("it was deleted")
		if err := produceResult(t.Context(), s.Router, false); (err != nil) != hasQueue {
			t.Errorf("with a queue: %t, error: %v", hasQueue, err)
		}
	}
	s.must(commitResult(t.Context(), s.Router))
}

func TestPairingLeavesRetryTopicsAlone(t *testing.T) {
	t.Parallel()
	s, _ := newShop(t)
	s.bind("events", "billing", "order.#")
	s.add(kafkaSpec("order.paid-dlt"))
	s.pair(orders)
	for _, name := range []string{"order.paid-retry", "order.paid-retry-1000", "order.paid.DLT", "order.paid.billing.dlq", "order.paid_retry_5s"} {
		if made := s.add(kafkaSpec(name)); s.FindBypasses([]*topic.Topic{made}) != nil {
			t.Errorf("%s counts as half-connected", name)
		}
	}
	s.bind("events", "billing", "order.paid.retry")
	for _, name := range []string{"order.new-retry-0", "order.new", "order.payment.retry", "order.paid.retry"} {
		s.add(kafkaSpec(name))
	}
	if done := s.pair(orders); fmt.Sprint(done.Changed, done.Unchanged) != "[] [order.new order.paid order.paid.retry order.payment.retry]" {
		t.Errorf("the pairing is %+v", done)
	}
	s.expectProblems()

	paired := s.add(kafkaSpec("order.new-dlt", "route.exchange=events"))
	s.expectProblems("looks like a retry")
	s.must(s.topics.Alter(t.Context(), paired, []topic.Change{{Op: topic.Reset, Name: "route.exchange"}, {Op: topic.Set, Name: "route.warn", Value: "false"}}))
	if done := s.pair(orders); len(done.Changed) > 0 {
		t.Errorf("the retries are routed again: %+v", done)
	}
	s.expectProblems()
}

func TestPairingSkipsConflictsAndCoversWildcards(t *testing.T) {
	t.Parallel()
	s, _ := newShop(t)
	refunds, late := s.add(queueSpec("refunds")), s.add(queueSpec("late"))
	for _, key := range []string{"billing", "order.*", "#"} {
		s.bind("events", "billing", key)
	}
	s.bind("events", "refunds", "refund.*")
	done := s.pair(Pairing{Exchange: "events", TopicPer: perKey, Wildcards: map[string]string{}})
	if fmt.Sprint(done.Created) != "[events.refund.any order.paid]" || !strings.Contains(done.Warnings[0], `"billing", which is a queue`) {
		t.Errorf("the pairing is %+v", done)
	}
	s.remove("events.refund.any")
	s.restart()
	if again := s.add(kafkaSpec("events.refund.any")); again.Config[topic.ConfigRouteKey] != "key" {
		t.Errorf("the wildcard's topic has %v", again.Config)
	}
	s.expect("billing events.refund.any refunds", "events", "refund.new")
	s.bind("events", "late", "refund.new")
	s.pair(Pairing{Exchange: "events"})
	for queue, want := range map[*topic.Topic]string{refunds: "events.refund.any", late: "refund.new"} {
		if topics, _ := s.PairedTopicsFor(queue); queueNames(&Route{Queues: topics}) != want {
			t.Errorf("%s would read %s", queue.Name, queueNames(&Route{Queues: topics}))
		}
	}
	s.expectProblems()
}

func TestAnUnpairedTopicRemembersWhetherItsExchangeHadKeyRules(t *testing.T) {
	t.Parallel()
	for kind, want := range map[Type]int{Topic: 1, Direct: 0} {
		s := newStand(t)
		s.declare("events", kind)
		s.add(queueSpec("billing"))
		s.bind("events", "billing", "order.paid")
		s.pair(Pairing{Exchange: "events", TopicPer: perKey})
		topics, err := s.Unpair(t.Context(), s.tokenUser(access.TagAdministrator, new(time.Now())), "events", false)
		s.must(err)
		s.must(s.Delete(t.Context(), "/", "events", false))
		withoutExchange := s.OriginsOf(topics[0].ID)
		s.declare("events", Fanout)
		if redeclared := s.OriginsOf(topics[0].ID); len(withoutExchange) != want || len(redeclared) != want {
			t.Errorf("a topic of a %v exchange has the origins %v, and then %v", kind, withoutExchange, redeclared)
		}
	}
}

func TestATopicKeepsTheOriginsOfAllItsPairings(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.add(queueSpec("billing"))
	for name, kind := range map[string]Type{"events": Topic, "other": Topic, "commands": Direct} {
		s.declare(name, kind)
		s.bind(name, "billing", "order.paid")
	}
	var got []access.Origin
	for _, name := range []string{"events", "other", "events", "commands"} {
		s.pair(Pairing{Exchange: name, TopicPer: perKey})
		topics, err := s.Unpair(t.Context(), s.tokenUser(access.TagAdministrator, new(time.Now())), name, false)
		s.must(err)
		got = s.OriginsOf(topics[0].ID)
	}
	if want := []access.Origin{{Exchange: "events", Key: "order.paid"}, {Exchange: "other", Key: "order.paid"}}; !slices.Equal(got, want) {
		t.Errorf("the origins are %v, want %v", got, want)
	}
}
