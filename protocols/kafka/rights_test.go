package kafka

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// allow creates the user ann if need be, and lets her do something in the vhost /.
func (b *broker) allow(kind access.Kind, name string, ops ...access.Operation) {
	table := b.opts.Logins.Table()
	_, err := table.SetUser(b.t.Context(), "test", "ann", func(*access.User, bool) error { return nil })
	for _, op := range ops {
		must(b.t, err, table.AddACLs(b.t.Context(), "test", []access.ACL{{Vhost: "/", Principal: "ann", Host: "*", Kind: kind, Name: name, Operation: op}}))
	}
}

func (b *broker) revoke(name string) {
	_, err := b.opts.Logins.Table().DeleteACLs(b.t.Context(), "test", "/", func(a access.ACL) bool { return a.Name == name })
	must(b.t, err)
}

// naming gives every list of a request one item, and every text the name.
func naming(v reflect.Value, name string) {
	switch v.Kind() {
	case reflect.String:
		v.SetString(name)
	case reflect.Pointer:
		if v.Type().Elem().Kind() == reflect.String {
			v.Set(reflect.ValueOf(&name))
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		naming(v.Index(0), name)
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.Type == reflect.TypeFor[kmsg.ConfigResourceType]() {
				value.SetInt(int64(resourceTopic))
			} else if field.IsExported() {
				naming(value, name)
			}
		}
	}
}

// Every request of a user without rights on what it names is refused, whether or not that exists.
func TestEveryRequestIsChecked(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withLogins)
	secret := b.topic("secret", nil)
	b.allow(access.KindTopic, "own", access.OperationAll)
	r, before := b.as("ann"), b.opts.Store.DurableSeq()
	unchecked := []kmsg.Key{kmsg.DescribeCluster, kmsg.ListGroups, kmsg.ListTransactions} // these omit what is refused
	for _, a := range apis() {
		if isLoginRequest(a.key) || slices.Contains(unchecked, kmsg.Key(a.key)) {
			continue
		}
		for version := max(a.minVersion, min(3, a.maxVersion)); version <= a.maxVersion; version++ {
			for _, name := range []string{"secret", "absent"} {
				req := kmsg.RequestForKey(a.key)
				naming(reflect.ValueOf(req).Elem(), name)
				switch q := req.(type) {
				case *kmsg.ProduceRequest:
					req = produceRequest(version, &topic.Topic{Name: name, ID: secret.ID}, 0, -1, batchOf(t, nil, "x"))
				case *kmsg.FetchRequest:
					req = fetchRequest(version, &topic.Topic{Name: name, ID: secret.ID}, 0)
				case *kmsg.CreateTopicsRequest:
					req = createRequest(version, wished(name, 1, 1))
				case *kmsg.AlterConfigsRequest:
					q.Resources[0].Configs = nil
				}
				req.SetVersion(version)
				codes := errorCodesOf(reflect.ValueOf(r.ask(req)).Elem())
				if !slices.ContainsFunc(codes, func(c int16) bool { return c >= 29 && c <= 31 || c == 53 }) {
					t.Errorf("%s v%d of %s: errors %v", kmsg.NameForKey(a.key), version, name, codes)
				}
			}
		}
	}
	if now := b.opts.Store.DurableSeq(); now != before {
		t.Errorf("the log went from %d to %d", before, now)
	}
}

func TestListsAndOperationsFollowTheRights(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withLogins)
	b.topic("seen", nil)
	commitAt5(b.as("root"), b.topic("secret", nil), "secret")
	b.allow(access.KindTopic, "seen", access.OperationRead)
	b.allow(access.KindTopic, "fresh", access.OperationWrite)
	r, all := b.as("ann"), metadataRequest(12, true)
	all.IncludeTopicAuthorizedOperations = true
	if got := r.ask(all).(*kmsg.MetadataResponse).Topics; len(got) != 1 || got[0].AuthorizedOperations != 1<<3|1<<8 {
		t.Errorf("%+v", got)
	}
	groups := func() int { return len(r.ask(&kmsg.ListGroupsRequest{}).(*kmsg.ListGroupsResponse).Groups) }
	hidden := groups()
	if b.allow(access.KindGroup, "secret", access.OperationDescribe); hidden != 0 || groups() != 1 {
		t.Errorf("%d groups without the right, %d with it", hidden, groups())
	}
	if got := r.ask(&kmsg.OffsetFetchRequest{Version: 7, Group: "secret"}).(*kmsg.OffsetFetchResponse); got.ErrorCode != 0 || len(got.Topics) != 0 {
		t.Errorf("%+v", got)
	}
	for _, want := range []int16{codeTopicAuthorizationFailed, codeNone} {
		if got := r.ask(metadataRequest(3, false, "fresh")).(*kmsg.MetadataResponse).Topics[0].ErrorCode; got != want {
			t.Errorf("creation by Metadata: error %d, want %d", got, want)
		}
		b.allow(access.KindTopic, "fresh", access.OperationAll)
	}
	b.allow(access.KindTopic, "routed", access.OperationAll)
	create := createRequest(7, configured(wished("routed", 1, 1), topic.ConfigRouteExchange, new("amq.topic")))
	if got := r.ask(create).(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode; got != codeTopicAuthorizationFailed {
		t.Errorf("creating with route.exchange: error %d", got)
	}
	route := alterRequest("fresh", changeOf(topic.Set, topic.ConfigRouteExchange, "amq.topic"))
	if ann, root := r.alter(route), b.as("root").alter(route); ann != codeTopicAuthorizationFailed || root != 0 {
		t.Errorf("setting route.exchange: errors %d and %d", ann, root)
	}
}

func TestSettingsHaveRightsOfTheirOwn(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withLogins)
	for _, op := range []access.Operation{access.OperationAlter, access.OperationAlterConfigs, access.OperationDescribe} {
		name := b.topic(string(op), nil).Name
		b.allow(access.KindTopic, name, op)
		r := b.as("ann")
		alters := r.alter(alterRequest(name, changeOf(topic.Set, "retention.ms", "1"))) == codeNone
		describes := r.ask(&kmsg.DescribeConfigsRequest{
			Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: resourceTopic, ResourceName: name}},
		}).(*kmsg.DescribeConfigsResponse).Resources[0].ErrorCode == codeNone
		grows := r.ask(&kmsg.CreatePartitionsRequest{
			Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: name, Count: 2}},
		}).(*kmsg.CreatePartitionsResponse).Topics[0].ErrorCode == codeNone
		if onSettings := op == access.OperationAlterConfigs; alters != onSettings || describes != onSettings || grows != (op == access.OperationAlter) {
			t.Errorf("%s: changes settings %v, sees them %v, adds partitions %v", op, alters, describes, grows)
		}
	}
	b.allow(access.KindTopic, "new", access.OperationCreate)
	created := b.as("ann").ask(createRequest(7, wished("new", 1, 1))).(*kmsg.CreateTopicsResponse).Topics[0]
	if created.ErrorCode != codeNone || created.ConfigErrorCode != codeTopicAuthorizationFailed || len(created.Configs) > 0 {
		t.Errorf("Create alone: %+v", created)
	}
}

func TestClaimsOfOtherVhostsAreHidden(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withLogins)
	claims := b.topic(queue.IndexTopic, func(s *topic.Spec) { s.Internal = true })
	in := func(vhost string) string {
		return `{"namespace":"` + vhost + `","topic":"` + strings.Repeat("0", 32) + `"}`
	}
	for _, values := range [][]string{{in("other")}, {in("other"), in("/"), in("other")}} {
		batch, _, err := record.Parse(batchOf(t, nil, values...))
		must(t, err)
		_, err = b.opts.Store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(claims.Shards[0], batch)}})
		must(t, err)
	}
	b.allow(access.KindTopic, queue.IndexTopic, access.OperationRead)
	for user, want := range map[string]int{"ann": 1, "root": 4} {
		if got := recordsOf(t, b.as(user).fetch(claims, 0).RecordBatches); len(got) != want || want == 1 && got[0].offset != 2 {
			t.Errorf("%s reads %v", user, got)
		}
	}
}

func TestALostRightEndsWhatReliedOnIt(t *testing.T) {
	t.Parallel()
	inBubble(t, withLogins, func(t *testing.T, b *broker) {
		tp := b.topic("orders", nil)
		b.allow(access.KindTopic, "own", access.OperationAll)
		b.allow(access.KindTopic, "orders", access.OperationRead)
		b.allow(access.KindGroup, "billing", access.OperationRead)
		r := b.as("ann")
		session := r.ask(sessionRequest(12, tp, 0, 0, 0)).(*kmsg.FetchResponse).SessionID
		if got := b.as("root").ask(sessionRequest(12, tp, session, 1)).(*kmsg.FetchResponse).ErrorCode; got != codeFetchSessionIDNotFound {
			t.Errorf("another user's fetch session: error %d", got)
		}
		m := &groupMember{rawConn: r, versions: upTo(5), group: "billing", protocol: "range", metadata: "\x00\x00\x00\x00\x00\x01\x00\x06orders"}
		m.join()()
		members := func() int {
			synctest.Wait()
			d, _ := b.opts.Groups.Describe("/", "billing")
			return len(d.Members)
		}
		joined := members()
		if b.revoke("billing"); joined != 1 || members() != 0 {
			t.Errorf("%d members with the right, %d without", joined, members())
		}
		waiting := sessionRequest(12, tp, session, 1)
		waiting.MaxWaitMillis, waiting.MinBytes = 3_600_000, 1
		corr := r.send(waiting)
		synctest.Wait()
		b.revoke("orders")
		if got := r.receive(waiting, corr).(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode; got != codeTopicAuthorizationFailed {
			t.Errorf("the waiting fetch: error %d", got)
		}
		b.allow(access.KindGroup, "billing", access.OperationRead)
		if got := r.ask(m.joinRequest()).(*kmsg.JoinGroupResponse).ErrorCode; got != codeTopicAuthorizationFailed {
			t.Errorf("joining for a topic without the right: error %d", got)
		}
		must(t, b.opts.Logins.Table().DeleteUser(t.Context(), "test", "ann"))
		r.expectClosed()
	})
}
