package kafka

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/quota"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func withQuotas(o *Options) {
	var err error
	if o.Quotas, err = quota.Open(quota.Options{Store: o.Store, Now: time.Now, AfterFunc: time.AfterFunc}); err != nil {
		panic(err)
	}
}

// setQuota sets a rate, or removes it if it is 0. The parts of the entity are "type=name", or
// "type" for the default.
func (r *rawConn) setQuota(key string, rate float64, entity ...string) (code int16) {
	entry := kmsg.AlterClientQuotasRequestEntry{Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: key, Value: rate, Remove: rate == 0}}}
	for _, part := range entity {
		kind, name, _ := strings.Cut(part, "=")
		entry.Entity = append(entry.Entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: kind, Name: textOrNull(name)})
	}
	req := &kmsg.AlterClientQuotasRequest{Version: 1, Entries: []kmsg.AlterClientQuotasRequestEntry{entry}}
	return r.ask(req).(*kmsg.AlterClientQuotasResponse).Entries[0].ErrorCode
}

// In the bubble no time passes but the broker's waits.
func TestAClientOverItsQuotaIsToldAndMuted(t *testing.T) {
	t.Parallel()
	large := batchOf(t, nil, strings.Repeat("x", 3000))
	for key, request := range map[string]func(*topic.Topic) kmsg.Request{
		"producer_byte_rate":       func(tp *topic.Topic) kmsg.Request { return produceRequest(9, tp, 0, -1, large) },
		"consumer_byte_rate":       func(tp *topic.Topic) kmsg.Request { return fetchRequest(12, tp, 0) },
		"controller_mutation_rate": func(*topic.Topic) kmsg.Request { return createRequest(7, wished("wide", 3050, 1)) },
	} {
		inBubble(t, withQuotas, func(t *testing.T, b *broker) {
			tp, admin, r := b.topic("t", nil), b.dial(), b.dial()
			admin.produce(tp, 0, large)
			admin.produce(tp, 0, large)
			if code := admin.setQuota(key, 1000, "client-id=test"); code != codeNone {
				t.Fatalf("%s: error %d", key, code)
			}
			began := time.Now()
			reported, _ := r.ask(request(tp)).(kmsg.ThrottleResponse).Throttle()
			answered := time.Since(began)
			r.ask(metadataRequest(12, true))
			if muted := time.Since(began).Milliseconds(); answered != 0 || reported < 2000 || reported > 2200 || muted != int64(reported) {
				t.Errorf("%s: answered after %v with a throttle time of %d ms, and muted for %d ms", key, answered, reported, muted)
			}
		})
	}
}

func TestTimeSpentOnRequestsIsThrottled(t *testing.T) {
	t.Parallel()
	slow := func(o *Options) {
		withQuotas(o)
		o.LeaderEpoch = func() int32 { time.Sleep(time.Second); return 0 }
	}
	inBubble(t, slow, func(t *testing.T, b *broker) {
		r, admin := b.dial(), b.dial() // a new connection asks for the leader epoch too
		r.setQuota("request_percentage", 10, "user")
		r.ask(metadataRequest(12, true))
		// A second of work is worth ten. One was saved up, and one passes in this request.
		if reported := r.ask(metadataRequest(12, true)).(*kmsg.MetadataResponse).ThrottleMillis; reported != 8000 {
			t.Errorf("a throttle time of %d ms", reported)
		}
		began := time.Now()
		admin.setQuota("request_percentage", 0, "user")
		if r.ask(&kmsg.ApiVersionsRequest{}); time.Since(began) > quota.Step {
			t.Errorf("muted for %v without a quota", time.Since(began))
		}
	})
}

func TestQuotasAreDescribedByFilterAndRight(t *testing.T) {
	t.Parallel()
	b := startBroker(t, func(o *Options) { withLogins(o); withQuotas(o) })
	b.allow(access.KindCluster, access.Cluster().Name, access.OperationAll)
	root, ann := b.as("root"), b.as("ann")
	const rate = "producer_byte_rate"
	for i, entity := range [][]string{{"client-id=app"}, {"user"}, {"user=ann"}, {"client-id", "user=bob"}} {
		root.setQuota(rate, float64(i+1), entity...)
	}
	got := fmt.Sprint(ann.setQuota(rate, 9, "user=ann"), root.setQuota(rate, 9, "ip"), root.setQuota(rate, 9, "user", "user"),
		root.setQuota("speed", 9, "user"), root.setQuota(rate, -9, "user"))
	if got != "31 42 42 42 42" {
		t.Errorf("bad changes get the errors %s", got)
	}
	type filter = kmsg.DescribeClientQuotasRequestComponent
	anyUser := filter{EntityType: "user", MatchType: kmsg.QuotasMatchTypeAny}
	for want, c := range map[string]struct {
		who    *rawConn
		strict bool
		filter []filter
	}{
		"0 1 2 3 4": {root, false, nil},
		"0 1 2 3":   {ann, false, nil},
		"0 2 3 4":   {root, false, []filter{anyUser}},
		"0 2 3":     {root, true, []filter{anyUser}},
		"0 3":       {root, false, []filter{{EntityType: "user", Match: new("ann")}}},
		"0 4":       {root, true, []filter{anyUser, {EntityType: "client-id", MatchType: kmsg.QuotasMatchTypeDefault}}},
		"0":         {root, false, []filter{{EntityType: "ip", MatchType: kmsg.QuotasMatchTypeAny}}},
		"42":        {root, false, []filter{{EntityType: "user"}}},
	} {
		resp := c.who.ask(&kmsg.DescribeClientQuotasRequest{Components: c.filter, Strict: c.strict}).(*kmsg.DescribeClientQuotasResponse)
		got := fmt.Sprint(resp.ErrorCode)
		for _, e := range resp.Entries {
			got += fmt.Sprint(" ", e.Values[0].Value)
		}
		if got != want {
			t.Errorf("error and rates are %s, want %s", got, want)
		}
	}
}

func TestABrokersBackoffGoesBeforeThatOfAll(t *testing.T) {
	t.Parallel()
	b := startBroker(t, func(o *Options) { o.CleanerBackoff = time.Second })
	r, admin := b.dial(), kadm.NewClient(b.client())
	for _, step := range []struct {
		broker string
		change configChange
		want   string
	}{
		{"1", changeOf(topic.Set, backoffName, "1"), "40 1s STATIC_BROKER_CONFIG"},
		{"2", changeOf(topic.Set, backoffName, "2000"), "42 1s STATIC_BROKER_CONFIG"},
		{"1", changeOf(topic.Set, backoffName, "3000"), "0 3s DYNAMIC_BROKER_CONFIG"},
		{"", changeOf(topic.Set, backoffName, "4000"), "0 3s DYNAMIC_BROKER_CONFIG"},
		{"1", changeOf(topic.Reset, backoffName, ""), "0 4s DYNAMIC_DEFAULT_BROKER_CONFIG"},
	} {
		req := alterRequest(step.broker, step.change)
		req.Resources[0].ResourceType = resourceBroker
		code := r.alter(req)
		described, err := admin.DescribeBrokerConfigs(t.Context(), 1)
		must(t, err)
		all := described[0].Configs
		if got := fmt.Sprint(code, b.server.CleanerBackoff(), all[len(all)-1].Source); got != step.want {
			t.Errorf("got %s, want %s", got, step.want)
		}
	}
}

func TestFeaturesStayAtTheirLevels(t *testing.T) {
	t.Parallel()
	r := startBroker(t, nil).dial()
	for name, want := range map[string]string{"transaction.version": "[95 95 0 95]", "unknown": "[95 95 95 95]"} {
		var got []int16
		for level := range int16(4) {
			req := &kmsg.UpdateFeaturesRequest{Version: 1, FeatureUpdates: []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: name, MaxVersionLevel: level}}}
			got = append(got, r.ask(req).(*kmsg.UpdateFeaturesResponse).Results[0].ErrorCode)
		}
		if fmt.Sprint(got) != want {
			t.Errorf("%s: errors %v", name, got)
		}
	}
}
