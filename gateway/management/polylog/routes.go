package polylog

import (
	"net/http"
	"slices"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

const (
	get, put, post, del = http.MethodGet, http.MethodPut, http.MethodPost, http.MethodDelete

	anyUser, admin = access.TagManagement, access.TagAdministrator
)

type binder func(action) api.Handler

// Routes returns the routes in matching order.
func Routes(s *stats.Stats) []api.Route {
	with := func(serve action) api.Handler {
		return func(c *api.Call) (any, error) { return serve(&call{s.Reader(c)}) }
	}
	return append([]api.Route{
		{Method: get, Path: "polylog/openapi.json", Tag: anyUser, Serve: with((*call).openAPI), Local: true},
		{Method: get, Path: "polylog/disk", Tag: access.TagMonitoring, Serve: with(strict(showDisks)), Local: true},

		{Method: get, Path: "polylog/topics", Tag: anyUser, Serve: with((*call).listTopics), Long: true},
		{Method: get, Path: "polylog/topics/{vhost}", Tag: anyUser, Serve: with((*call).listTopics), Long: true},
		{Method: get, Path: topicPath, Tag: anyUser, Needs: api.On("topic", access.Describe), Serve: with(onTopic(plain((*call).showTopic)))},
		{Method: put, Path: topicPath, Tag: anyUser, Needs: api.On("topic", access.Create), Serve: with((*call).createTopic)},
		{Method: http.MethodPatch, Path: topicPath, Tag: anyUser, Needs: []api.Need{{Right: access.AlterConfigs, Or: access.Alter, On: "topic"}}, Serve: with(onTopic(set)), DryRun: true},
		{Method: del, Path: topicPath, Tag: anyUser, Needs: api.On("topic", access.Delete), Serve: with(onTopic(deleteWithEffects)), DryRun: true},
		{Method: post, Path: topicPath + "/bindings", Tag: anyUser, Needs: api.On("topic", access.Bind), Serve: with(onTopic(bind))},
		{Method: del, Path: topicPath + "/bindings", Tag: anyUser, Needs: api.On("topic", access.Bind), Serve: with(onTopic(unbind))},
		{Method: get, Path: topicPath + "/settings", Tag: anyUser, Needs: api.On("topic", access.DescribeConfigs), Serve: with(onTopic(plain((*call).showSettings)))},
		{Method: get, Path: topicPath + "/offsets", Tag: anyUser, Needs: api.On("topic", access.Describe), Serve: with(onTopic(showOffsets))},
		{Method: get, Path: topicPath + "/history", Tag: anyUser, Needs: api.On("topic", access.Describe), Serve: with(onTopic(plain((*call).showHistory)))},

		{Method: get, Path: topicPath + "/messages", Tag: anyUser, Needs: api.On("topic", access.Read), Serve: with(onMessages(search))},
		{Method: get, Path: topicPath + "/messages/{partition}/{offset}", Tag: anyUser, Needs: api.On("topic", access.Read), Serve: with(onMessages(showMessage))},
		{Method: get, Path: topicPath + "/tail", Tag: anyUser, Needs: api.On("topic", access.Read), Serve: with(onMessages(tail))},
		{Method: get, Path: topicPath + "/ready", Tag: anyUser, Needs: api.On("topic", access.Read), Serve: with(onQueue(peek))},

		{Method: get, Path: "polylog/trace/{vhost}", Tag: anyUser, Serve: with(strict(trace)), Enters: true},
		{Method: get, Path: "polylog/delayed/{vhost}", Tag: anyUser, Serve: with(strict(listDelayed)), Enters: true},
		{Method: del, Path: "polylog/exchanges/{vhost}/{exchange}/delayed", Tag: anyUser, Needs: api.On("exchange", access.Delete), Serve: with(strict(plain((*call).purgeDelayed))), Long: true},
		{Method: get, Path: "polylog/dead-letters/{vhost}", Tag: anyUser, Serve: with(strict(findDeadLetters)), Enters: true},
		{Method: get, Path: topicPath + "/dead-letters", Tag: anyUser, Needs: api.On("topic", access.Read), Serve: with(onMessages(countDeadLetters))},
		{Method: del, Path: topicPath + "/dead-letters", Tag: anyUser, Needs: api.On("topic", access.Consume), Serve: with(onQueue(dropDeadLetters)), Long: true},
		{Method: post, Path: topicPath + "/redrive", Tag: anyUser, Needs: api.On("topic", access.Consume), Serve: with(onQueue(redrive)), Long: true},
		{Method: post, Path: topicPath + "/replay", Tag: anyUser, Needs: api.On("topic", access.Take), Serve: with(onQueue(onOneMessage("replayed", (*queue.Queue).Replay)))},
		{Method: post, Path: topicPath + "/drop", Tag: anyUser, Needs: api.On("topic", access.Take), Serve: with(onQueue(onOneMessage("dropped", (*queue.Queue).Drop)))},
		{Method: post, Path: topicPath + "/purge", Tag: anyUser, Needs: api.On("topic", access.Take), Serve: with(onQueue(purge)), Long: true, DryRun: true},
		{Method: post, Path: topicPath + "/pause", Tag: anyUser, Needs: api.On("topic", access.Alter), Serve: with(onQueue(plain((*call).pause)))},
		{Method: post, Path: topicPath + "/resume", Tag: anyUser, Needs: api.On("topic", access.Alter), Serve: with(onQueue(plain((*call).resume)))},
		{Method: post, Path: topicPath + "/move", Tag: anyUser, Needs: api.On("topic", access.Take|access.Alter), Serve: with(onQueue(move)), Long: true, DryRun: true},

		{Method: get, Path: "polylog/groups", Tag: anyUser, Serve: with((*call).listGroups)},
		{Method: get, Path: "polylog/groups/{vhost}", Tag: anyUser, Serve: with((*call).listGroups)},
		{Method: get, Path: groupPath, Tag: anyUser, Needs: api.On("group", access.Describe), Serve: with((*call).getGroup)},
		{Method: get, Path: groupPath + "/history", Tag: anyUser, Needs: api.On("group", access.Describe), Serve: with(strict(plain((*call).showGroupHistory)))},
		{Method: http.MethodPatch, Path: groupPath, Tag: anyUser, Needs: api.On("group", access.AlterConfigs), Serve: with(strict(setGroup))},
		{Method: del, Path: groupPath, Tag: anyUser, Needs: api.On("group", access.Delete), Serve: with((*call).deleteGroup), DryRun: true},
		{Method: post, Path: groupPath + "/redrive/{topic}", Tag: anyUser, Needs: []api.Need{{Right: access.Read, On: "group"}, {Right: access.Read, On: "topic"}}, Serve: with(onTopic(redriveGroup))},
		{Method: post, Path: groupPath + "/reset/{topic}", Tag: anyUser, Needs: []api.Need{{Right: access.Read, On: "group"}, {Right: access.Read, On: "topic"}}, Serve: with(onTopic(reset)), DryRun: true},

		{Method: get, Path: "polylog/sessions", Tag: anyUser, Serve: with((*call).listSessions)},
		{Method: get, Path: "polylog/sessions/{vhost}", Tag: anyUser, Serve: with((*call).listSessions)},
		{Method: get, Path: sessionPath, Tag: anyUser, Serve: with((*call).getSession)},
		{Method: del, Path: sessionPath, Tag: anyUser, Needs: api.On("client", access.Delete), Serve: with((*call).deleteSession)},
		{Method: get, Path: "polylog/retained/{vhost}", Tag: anyUser, Serve: with((*call).listRetained), Enters: true},
		{Method: get, Path: retainedPath, Tag: anyUser, Serve: with((*call).getRetained), Enters: true},
		{Method: del, Path: retainedPath, Tag: anyUser, Needs: api.On("mqtt_topic", access.Publish), Serve: with((*call).deleteRetained)},

		{Method: get, Path: "polylog/exchanges/{vhost}/{exchange}/route", Tag: anyUser, Needs: api.On("exchange", access.Describe), Serve: with((*call).tryRoute)},
		{Method: get, Path: "polylog/plan", Tag: anyUser, Serve: with(strict(showPlan)), Long: true},
		{Method: get, Path: "polylog/plan/{vhost}", Tag: anyUser, Serve: with(strict(showPlan)), Long: true},
		{Method: get, Path: pairingPath, Tag: anyUser, Needs: api.On("exchange", access.Describe), Serve: with(strict(plain((*call).showPairing)))},
		{Method: put, Path: pairingPath, Tag: anyUser, Needs: api.On("exchange", access.Read|access.Publish), Serve: with(strict(pairExchange)), Long: true, DryRun: true},
		{Method: del, Path: pairingPath, Tag: anyUser, Needs: api.On("exchange", access.Read|access.Publish), Serve: with(strict(unpairExchange)), Long: true, DryRun: true},

		{Method: get, Path: "polylog/unserved-vhosts", Tag: admin, Serve: with((*call).listUnservedVhosts)},
		{Method: http.MethodPatch, Path: "polylog/users/{user}", Tag: admin, Serve: with((*call).patchUser), DryRun: true},
		{Method: get, Path: "polylog/grants", Tag: admin, Serve: with(strict(listGrants))},
		{Method: get, Path: "polylog/matches/{vhost}", Tag: admin, Serve: with(strict(listMatches))},
		{Method: get, Path: "polylog/write-rights", Tag: admin, Serve: with((*call).listWriteRights)},
		{Method: get, Path: "polylog/users/{user}/write-rights", Tag: admin, Serve: with((*call).listWriteRights)},
		{Method: put, Path: writeRightPath, Tag: admin, Serve: with((*call).putWriteRight)},
		{Method: del, Path: writeRightPath, Tag: admin, Serve: with((*call).deleteWriteRight), DryRun: true},
		{Method: get, Path: "polylog/mosquitto-acl/{vhost}", Tag: admin, Serve: with((*call).getMQTTACL)},
		{Method: put, Path: "polylog/mosquitto-acl/{vhost}", Tag: admin, Serve: with((*call).putMQTTACL), BodyMax: MosquittoFileMax, IsData: true, Long: true},
		{Method: del, Path: "polylog/mosquitto-acl/{vhost}", Tag: admin, Serve: with((*call).deleteMQTTACL)},
		{Method: post, Path: "polylog/mosquitto-users", Tag: admin, Serve: with((*call).importPasswords), BodyMax: MosquittoFileMax, IsData: true, Long: true},
		{Method: get, Path: "polylog/settings/{vhost}/{queue}", Tag: anyUser, Needs: api.On("queue", access.DescribeConfigs), Serve: with((*call).listSettings)},
	}, slices.Concat(importRoutes(with), backRoutes(with), linkRoutes(with), readRightRoutes(with), tierRoutes(with))...)
}

const (
	topicPath    = "polylog/topics/{vhost}/{topic}"
	groupPath    = "polylog/groups/{vhost}/{group}"
	sessionPath  = "polylog/sessions/{vhost}/{client}"
	retainedPath = "polylog/retained/{vhost}/{mqtt_topic}"

	writeRightPath = "polylog/write-rights/{vhost}/{user}/{queue}"
)
