package sidebyside

import (
	"testing"
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

func TestARelayKeepsItsMessagesWhileTheNodeIsRolledBack(t *testing.T) {
	t.Parallel()
	const name = relayPrefix + "paid"
	s := &session{vhost: &vhost{Bridge: new(Bridge), relays: map[string]*queue{}}}
	s.IsChosen = func(string) bool { return true }
	source := newView(importapi.Topology{Queues: []importapi.Queue{{Name: name}}}, time.Time{}, s.IsChosen)
	for _, bound := range [][]importapi.BoundTopic{nil, {{Name: "paid"}}, nil} {
		s.trackRelays([2]*view{here: {boundTopics: bound}, there: source})
		q, isOld := s.relays[name], bound == nil
		q.counts[there] = count{exists: true, ready: 1}
		if q.isRetired || q.relayFlow().isOn == isOld || isOld && s.relayObstacle(q) != errOldForRelays.Error() {
			t.Errorf("with the topics %v, the relay is %+v, and its flow %v", bound, q.relayState, q.relayFlow())
		}
	}
}
