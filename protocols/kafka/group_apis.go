package kafka

import (
	"net"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/group"
)

// groupAPIs are the requests about groups and their committed offsets.
func groupAPIs() []api {
	return []api{
		{8, 2, 10, (*call).offsetCommit, onGroup(access.Read)},
		{9, 1, 10, (*call).offsetFetch, perItem},
		{10, 0, 6, (*call).findCoordinator, perItem},
		{11, 0, 9, (*call).joinGroup, onGroup(access.Read)},
		{12, 0, 4, (*call).heartbeat, onGroup(access.Read)},
		{13, 0, 5, (*call).leaveGroup, onGroup(access.Read)},
		{14, 0, 5, (*call).syncGroup, onGroup(access.Read)},
		{15, 0, 6, (*call).describeGroups, perItem},
		{16, 0, 5, (*call).listGroups, perItem},
		{42, 0, 3, (*call).deleteGroups, perItem},
		{47, 0, 0, (*call).offsetDelete, onGroup(access.Delete)},
		{68, 0, 1, (*call).consumerGroupHeartbeat, onGroup(access.Read)},
		{69, 0, 1, (*call).consumerGroupDescribe, perItem},
		{76, 1, 1, (*call).shareGroupHeartbeat, onShareGroup(access.Read)},
		{77, 1, 1, (*call).shareGroupDescribe, perItem},
		{78, 1, 2, (*call).shareFetch, onShareGroup(access.Read)},
		{79, 1, 2, (*call).shareAcknowledge, onShareGroup(access.Read)},
		{90, 0, 1, (*call).describeShareGroupOffsets, perItem},
		{91, 0, 0, (*call).alterShareGroupOffsets, onShareGroup(access.Read)},
		{92, 0, 0, (*call).deleteShareGroupOffsets, onShareGroup(access.Delete)},
	}
}

// afterOrder calls answer once everything that the log has ordered so far is durable, or with the
// error that prevents that. The view orders its writes without waiting, so that the reading
// goroutine continues. A client is told only what would survive a crash.
func (c *call) afterOrder(answer func(error)) {
	c.server.durable.awaitAll(func(err error) {
		if err != nil {
			err = &group.UnavailableError{Err: err}
		}
		answer(err)
	})
}

// text returns the string, or "" for null.
func text(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// textOrNull returns null for "".
func textOrNull(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// host returns the client's address in the form that Kafka shows for group members: a slash
// followed by the address.
func (c *connection) host() string {
	host, _, err := net.SplitHostPort(c.remote)
	if err != nil {
		host = c.remote
	}
	return "/" + host
}

func (c *call) refuseWith(err error) { c.respondWith(refusal{c.code(err), *errorMessage(err)}) }
