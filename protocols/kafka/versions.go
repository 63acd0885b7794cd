package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// api is one supported request type, with its versions from minVersion to maxVersion. The handler
// runs on the connection's reading goroutine, one request at a time. It may block only until its
// write is ordered in the log. Anything that waits longer continues on another goroutine, and
// responds from there.
type api struct {
	key, minVersion, maxVersion int16
	handler                     func(*call)
	needs                       need
}

func (a *api) serves(version int16) bool { return a.minVersion <= version && version <= a.maxVersion }

// apis lists all supported requests. The ApiVersions response is built from this table.
func apis() []api {
	return slices.Concat([]api{
		{0, 0, 13, (*call).produce, perItem},
		{1, 4, 18, (*call).fetch, perItem},
		{2, 0, 11, (*call).listOffsets, perItem},
		{3, 0, 13, (*call).metadata, perItem},
		{17, 0, 1, (*call).saslHandshake, noLogin},
		{18, 0, 4, (*call).apiVersions, noLogin},
		{19, 0, 7, (*call).createTopics, perItem},
		{20, 0, 6, (*call).deleteTopics, perItem},
		{21, 0, 2, (*call).deleteRecords, perItem},
		{22, 0, 5, (*call).initProducerID, perItem},
		{23, 0, 4, (*call).offsetForLeaderEpoch, perItem},
		{29, 0, 3, (*call).describeACLs, administrator},
		{30, 0, 3, (*call).createACLs, administrator},
		{31, 0, 3, (*call).deleteACLs, administrator},
		{32, 0, 4, (*call).describeConfigs, perItem},
		{33, 0, 2, (*call).alterConfigs, perItem},
		{35, 0, 5, (*call).describeLogDirs, onCluster(access.Describe)},
		{36, 0, 2, (*call).saslAuthenticate, noLogin},
		{37, 0, 3, (*call).createPartitions, perItem},
		{43, 0, 2, (*call).electLeaders, perItem},
		{44, 0, 1, (*call).incrementalAlterConfigs, perItem},
		{45, 0, 1, (*call).alterPartitionReassignments, perItem},
		{46, 0, 0, (*call).listPartitionReassignments, onCluster(access.Describe)},
		{48, 0, 1, (*call).describeClientQuotas, onCluster(access.DescribeConfigs)},
		{49, 0, 1, (*call).alterClientQuotas, perItem},
		{50, 0, 0, (*call).describeSCRAM, operator},
		{51, 0, 0, (*call).alterSCRAM, perItem},
		{55, 0, 2, (*call).describeQuorum, onCluster(access.Describe)},
		{57, 0, 2, (*call).updateFeatures, operator},
		{60, 0, 2, (*call).describeCluster, anyLogin},
		{61, 0, 0, (*call).describeProducers, perItem},
		{74, 0, 1, (*call).listConfigResources, onCluster(access.DescribeConfigs)},
		{75, 0, 0, (*call).describeTopicPartitions, perItem},
	}, groupAPIs(), transactionAPIs())
}

type apiTable struct {
	list  []api
	byKey []*api // indexed by key; nil if the request is not supported
}

func newAPITable(list []api) *apiTable {
	slices.SortFunc(list, func(a, b api) int { return int(a.key) - int(b.key) })
	t := &apiTable{list: list, byKey: make([]*api, list[len(list)-1].key+1)}
	for i := range list {
		t.byKey[list[i].key] = &list[i]
	}
	return t
}

// find returns the api with the key, or nil if it is not supported.
func (t *apiTable) find(key int16) *api {
	if key < 0 || int(key) >= len(t.byKey) {
		return nil
	}
	return t.byKey[key]
}

func (t *apiTable) versions() []kmsg.ApiVersionsResponseApiKey {
	keys := make([]kmsg.ApiVersionsResponseApiKey, len(t.list))
	for i, a := range t.list {
		keys[i] = kmsg.ApiVersionsResponseApiKey{ApiKey: a.key, MinVersion: a.minVersion, MaxVersion: a.maxVersion}
	}
	return keys
}
