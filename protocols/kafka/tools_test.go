package kafka

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// These tests send the requests of administration tools, mostly with franz-go's admin client.

// withItems gives every list of a request two items.
func withItems(v reflect.Value) {
	for field, value := range v.Fields() {
		if field.IsExported() && value.Kind() == reflect.Slice {
			value.Set(reflect.MakeSlice(field.Type, 2, 2))
			for i := 0; i < 2 && field.Type.Elem().Kind() == reflect.Struct; i++ {
				withItems(value.Index(i))
			}
		}
	}
}

// errorCodesOf returns the error codes of a response, at all depths.
func errorCodesOf(v reflect.Value) (codes []int16) {
	for field, value := range v.Fields() {
		if field.Name == "ErrorCode" {
			codes = append(codes, int16(value.Int()))
		}
		for i := 0; listsErrors(field.Type) && i < value.Len(); i++ {
			codes = append(codes, errorCodesOf(value.Index(i))...)
		}
	}
	return codes
}

func TestAKnownRequestThatIsNotServedGetsAnErrorInItsFormat(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	r := b.dial()
	for key := range int16(kmsg.MaxKey + 1) {
		served := b.server.table.find(key)
		if kmsg.RequestForKey(key) == nil || key == int16(kmsg.ApiVersions) || key == int16(kmsg.ControlledShutdown) {
			continue // the last two have headers of their own
		}
		for version := range kmsg.RequestForKey(key).MaxVersion() + 1 {
			if served != nil && version >= served.minVersion && version <= served.maxVersion {
				continue
			}
			req := kmsg.RequestForKey(key)
			req.SetVersion(version)
			withItems(reflect.ValueOf(req).Elem())
			codes := errorCodesOf(reflect.ValueOf(r.ask(req)).Elem())
			if !slices.ContainsFunc(codes, func(c int16) bool { return c != codeNone }) {
				t.Errorf("%s v%d is answered without an error", kmsg.NameForKey(key), version)
			}
		}
	}
	req := &kmsg.BeginQuorumEpochRequest{Topics: []kmsg.BeginQuorumEpochRequestTopic{
		{Topic: "t", Partitions: []kmsg.BeginQuorumEpochRequestTopicPartition{{Partition: 7}}},
	}}
	if got := r.ask(req).(*kmsg.BeginQuorumEpochResponse).Topics[0]; got.Topic != "t" || got.Partitions[0].Partition != 7 || got.Partitions[0].ErrorCode != codeUnsupportedVersion {
		t.Errorf("%+v", got)
	}
	req.Topics = make([]kmsg.BeginQuorumEpochRequestTopic, unservedBytesMax)
	r.send(req)
	r.expectClosed()
}

func TestAlterConfigsReplacesKafkasSettings(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	b.topic("t", func(s *topic.Spec) {
		s.Config = map[string]string{topic.ConfigRetentionMillis: "5", topic.ConfigRetentionBytes: "6", topic.ConfigAckPolicy: "retain"}
	})
	admin := kadm.NewClient(b.client())
	expect := func(results kadm.AlterConfigsResponses, err, wantErr error, want string) {
		t.Helper()
		now, _ := b.opts.Topics.Find("/", "t")
		if err != nil || results[0].Err != wantErr || fmt.Sprint(now.Config) != want {
			t.Errorf("%v, %v, settings %v; want %v and %s", results, err, now.Config, wantErr, want)
		}
	}
	const before = "map[ack.policy:retain retention.bytes:6 retention.ms:5]"
	good := []kadm.AlterConfig{{Name: topic.ConfigRetentionMillis, Value: new("7")}}
	results, err := admin.ValidateAlterTopicConfigsState(t.Context(), good, "t")
	expect(results, err, nil, before)
	results, err = admin.AlterTopicConfigsState(t.Context(), []kadm.AlterConfig{{Name: "unknown", Value: new("1")}}, "t")
	expect(results, err, kerr.InvalidConfig, before)
	results, err = admin.AlterTopicConfigsState(t.Context(), good, "t")
	expect(results, err, nil, "map[ack.policy:retain retention.ms:7]")
}

func TestToolsSeeSizesProducersAndLeaders(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	tp, r, ctx := b.topic("t", func(s *topic.Spec) { s.Partitions = 2 }), b.dial(), t.Context()
	first, second := sequenced(t, 5, 1, 0, "a", "b"), sequenced(t, 5, 1, 2, strings.Repeat("c", 1000))
	r.produce(tp, 1, first)
	r.produce(tp, 1, second)
	admin, both := kadm.NewClient(b.client()), kadm.TopicsSet{"t": {0: {}, 1: {}}}

	for _, asked := range []kadm.TopicsSet{nil, both} {
		dirs, err := admin.DescribeBrokerLogDirs(ctx, b.opts.NodeID, asked)
		full, _ := dirs.LookupPartition("t", 1)
		empty, listed := dirs.LookupPartition("t", 0)
		if err != nil || full.Size != int64(len(first)+len(second)) || !listed || empty.Size != 0 {
			t.Errorf("log directories: %+v, %v", dirs, err)
		}
	}
	described, err := admin.DescribeProducers(ctx, both)
	if ps := described.SortedProducers(); err != nil || len(ps) != 1 || ps[0].Partition != 1 || ps[0].ProducerID != 5 || ps[0].ProducerEpoch != 1 || ps[0].LastSequence != 2 {
		t.Errorf("producers: %+v, %v", ps, err)
	}
	elected, err := admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, kadm.TopicsSet{"t": {1: {}, 2: {}}})
	if err != nil || elected["t"][1].Err != kerr.ElectionNotNeeded || elected["t"][2].Err != kerr.UnknownTopicOrPartition {
		t.Errorf("elections: %+v, %v", elected, err)
	}
	if moving, err := admin.ListPartitionReassignments(ctx, both); err != nil || len(moving) > 0 {
		t.Errorf("reassignments: %+v, %v", moving, err)
	}
}

func TestTheSizeOfALongPartitionIsEstimated(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	tp, raw := b.topic("t", nil), batchOf(t, nil, "value")
	var txn logstore.Txn
	for range 8192 {
		batch, _, _ := record.Parse(slices.Clone(raw))
		txn.Do = append(txn.Do, logstore.AppendBatch(tp.Shards[0], batch))
	}
	if _, err := b.opts.Store.Commit(t.Context(), txn); err != nil {
		t.Fatal(err)
	}
	dirs, err := kadm.NewClient(b.client()).DescribeBrokerLogDirs(t.Context(), b.opts.NodeID, nil)
	if got, want := dirs.Size(), int64(len(txn.Do)*len(raw)); err != nil || got != want {
		t.Errorf("%d bytes, want %d: %v", got, want, err)
	}
}

func TestDescribeClusterAgreesWithMetadata(t *testing.T) {
	t.Parallel()
	cl := startCluster(t, 3).client()
	want, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), cl)
	if err != nil {
		t.Fatal(err)
	}
	req := kmsg.NewPtrDescribeClusterRequest()
	got, err := req.RequestWith(t.Context(), cl)
	if err != nil || got.ClusterID != *want.ClusterID || got.ControllerID != want.ControllerID || len(got.Brokers) != 3 {
		t.Errorf("%+v, %v", got, err)
	}
	req.EndpointType = endpointControllers
	if got, err = req.RequestWith(t.Context(), cl); err != nil || got.ErrorCode != codeMismatchedEndpointType {
		t.Errorf("controllers: %+v, %v", got, err)
	}
}

func TestDescribeTopicPartitionsInPages(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	for name, partitions := range map[string]int{"c": 1, "a": 4, "b": 3} {
		b.topic(name, func(s *topic.Spec) { s.Partitions = partitions })
	}
	b.topic("hidden", func(s *topic.Spec) { s.Hidden = true })
	cl := b.client()
	pages := func(cursor *kmsg.DescribeTopicPartitionsRequestCursor, names ...string) (seen string) {
		req := &kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: 2, Cursor: cursor}
		for _, name := range names {
			req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name})
		}
		for {
			resp, err := req.RequestWith(t.Context(), cl)
			if err != nil {
				t.Fatal(err)
			}
			for _, out := range resp.Topics {
				if out.ErrorCode != codeNone {
					seen += fmt.Sprintf("%s:%d ", *out.Topic, out.ErrorCode)
				}
				for _, p := range out.Partitions {
					seen += fmt.Sprintf("%s%d ", *out.Topic, p.Partition)
				}
			}
			if resp.NextCursor == nil {
				return seen
			}
			seen, req.Cursor = seen+"| ", (*kmsg.DescribeTopicPartitionsRequestCursor)(resp.NextCursor)
		}
	}
	for _, c := range [][2]string{
		{pages(nil), "a0 a1 | a2 a3 | b0 b1 | b2 c0 "},
		{pages(nil, "c", "b", "bb", "c"), "b0 b1 | b2 bb:3 c0 "},
		{pages(&kmsg.DescribeTopicPartitionsRequestCursor{Topic: "a"}, "b"), "b:42 "},
	} {
		if c[0] != c[1] {
			t.Errorf("got %q, want %q", c[0], c[1])
		}
	}
}

func TestFeaturesSayWhatIsNotServed(t *testing.T) {
	t.Parallel()
	r := startBroker(t, nil).dial()
	for version, want := range map[int16]int{3: 0, 4: len(features)} {
		req := &kmsg.ApiVersionsRequest{Version: version, ClientSoftwareName: "test", ClientSoftwareVersion: "1"}
		if resp := r.ask(req).(*kmsg.ApiVersionsResponse); len(resp.SupportedFeatures) != want || len(resp.FinalizedFeatures) != 2 || resp.FinalizedFeatures[1].MaxVersionLevel != 2 {
			t.Errorf("v%d: %+v, epoch %d", version, resp.SupportedFeatures, resp.FinalizedFeaturesEpoch)
		}
	}
}

func TestTheWidestTopicIsDescribedWholeAndInPages(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	b.topic("wide", func(s *topic.Spec) { s.Partitions = topic.PartitionsMax })
	r, pages, paged := b.dial(), 0, 0
	req := &kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: topic.PartitionsMax}
	for ; pages == 0 || req.Cursor != nil; pages++ {
		resp := r.ask(req).(*kmsg.DescribeTopicPartitionsResponse)
		paged, req.Cursor = paged+len(resp.Topics[0].Partitions), (*kmsg.DescribeTopicPartitionsRequestCursor)(resp.NextCursor)
	}
	if whole := len(r.ask(metadataRequest(12, false, "wide")).(*kmsg.MetadataResponse).Topics[0].Partitions); whole != 10_000 || paged != whole || pages != 5 {
		t.Errorf("Metadata has %d partitions, and %d pages have %d", whole, pages, paged)
	}
}

func TestGroupsAreListedByStateAndType(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	r := b.dial()
	commitAt5(r, b.topic("t", nil), "idle")
	for filter, want := range map[[2]string]int{{"Empty", "classic"}: 1, {"Stable", "classic"}: 0, {"Empty", "share"}: 0} {
		req := &kmsg.ListGroupsRequest{Version: 5, StatesFilter: filter[:1], TypesFilter: filter[1:]}
		if got := r.ask(req).(*kmsg.ListGroupsResponse).Groups; len(got) != want {
			t.Errorf("%v: %+v", filter, got)
		}
	}
}
