package e2e

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// rightsStep is something that an administrator does to a vhost.
type rightsStep struct {
	text   string
	do     func(admin *prober)
	revoke *rightsStep // takes the step back, if it is an allow
}

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func apiStep(method, path, body string) rightsStep {
	return rightsStep{text: method + " " + path + " " + body, do: func(admin *prober) {
		if !admin.byHTTP(method, path, body) {
			admin.t.Fatalf("the administrator is refused %s %s", method, path)
		}
	}}
}

func aclStep(user, topic string, op kmsg.ACLOperation, effect kmsg.ACLPermissionType) rightsStep {
	acl := kmsg.CreateACLsRequestCreation{
		ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: topic, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal: "User:" + user, Host: "*", Operation: op, PermissionType: effect,
	}
	s := rightsStep{text: fmt.Sprint(effect, " ", user, " ", op, " ", topic), do: func(admin *prober) {
		resp := admin.ask(&kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{acl}})
		admin.isAllowed(resp.(*kmsg.CreateACLsResponse).Results[0].ErrorCode)
	}}
	if effect == kmsg.ACLPermissionTypeAllow {
		s.revoke = &rightsStep{text: "delete " + s.text, do: func(admin *prober) {
			resp := admin.ask(&kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{
				ResourceType: acl.ResourceType, ResourceName: &topic, ResourcePatternType: acl.ResourcePatternType,
				Principal: &acl.Principal, Operation: op, PermissionType: effect,
			}}})
			admin.isAllowed(resp.(*kmsg.DeleteACLsResponse).Results[0].ErrorCode)
		}}
	}
	return s
}

func drawACL(r *rand.Rand, user string, effect kmsg.ACLPermissionType) rightsStep {
	op := oneOf(r, kadm.OpAll, kadm.OpRead, kadm.OpWrite, kadm.OpWrite, kadm.OpDelete,
		kadm.OpAlter, kadm.OpAlterConfigs, kadm.OpDescribe, kadm.OpDescribeConfigs)
	return aclStep(oneOf(r, user, user, "*"), oneOf(r, "orders", "events", "routed"), op, effect)
}

// drawGrants returns grants of every kind for a user.
func drawGrants(r *rand.Rand, user string) (steps []rightsStep) {
	if r.IntN(4) > 0 {
		names := func() string {
			return oneOf(r, ".*", ".*", "^amq.topic$", "^(orders|amq.topic)$", "^(events|routed)$", "")
		}
		s := apiStep("PUT", "permissions/%s/"+user, fmt.Sprintf(`{"configure":%q,"write":%q,"read":%q}`, names(), names(), names()))
		s.revoke = new(apiStep("DELETE", "permissions/%s/"+user, ""))
		steps = append(steps, s)
	}
	if r.IntN(2) == 0 {
		steps = append(steps, apiStep("PUT", "topic-permissions/%s/"+user, `{"exchange":"amq.topic","write":"^(own|orders)","read":"^(own|orders)"}`))
	}
	if r.IntN(2) == 0 {
		file := "pattern " + oneOf(r, "read", "write", "readwrite") + oneOf(r, " #", " own/#") + "\n" +
			oneOf(r, "", "", "user "+user+"\ntopic readwrite own/#\ntopic deny other/#\n")
		steps = append(steps, apiStep("PUT", "polylog/mosquitto-acl/%s", file))
	}
	if r.IntN(2) == 0 {
		path := "polylog/write-rights/%s/" + user + "/" + oneOf(r, "orders", "orders", "events", "routed")
		s := apiStep("PUT", path, "")
		s.revoke = &rightsStep{text: "DELETE " + path, do: func(admin *prober) {
			s.do(admin) // the right may have gone with the ACL that means the same
			apiStep("DELETE", path, "").do(admin)
		}}
		steps = append(steps, s)
	}
	for range r.IntN(4) {
		steps = append(steps, drawACL(r, user, oneOf(r, kmsg.ACLPermissionTypeAllow, kmsg.ACLPermissionTypeAllow, kmsg.ACLPermissionTypeDeny)))
	}
	return steps
}

// newProbedVhost makes a vhost with what prober.probe needs. A used one has had a device's publish
// before its queue was declared, and a binding of amq.topic.
func newProbedVhost(t *testing.T, b *harness.Broker, name string, used bool) (admin *prober) {
	apiStep("PUT", "vhosts/%s", "").do(&prober{t: t, b: b, vhost: name, user: "guest", password: "guest"})
	admin = newProber(t, b, name, "guest", "guest")
	if used {
		admin.publishesByMQTT("orders/x")
	}
	admin.byAMQP(func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare("orders", true, false, false, false, nil)
		if must(t, err); used {
			must(t, ch.QueueBind("orders", "unused", "amq.topic", false, nil))
		}
		return nil
	})
	for topic, config := range map[string]map[string]*string{"events": nil, "routed": {"route.exchange": new("amq.topic")}} {
		_, err := kadm.NewClient(admin.kafka).CreateTopic(t.Context(), 1, 1, config, topic)
		must(t, err)
	}
	return admin
}

// The same grants allow the same, whatever came first and by whichever protocol they are used.
// Taking an allow away, or adding a deny, never allows more.
func TestRandomRightsIgnoreOrderAndNeverGrowByRevoking(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	admin.LoginSays(t, b, "user add ann -tags management", 0)
	for _, s := range seed.Draw(12) {
		t.Run(fmt.Sprint(s), func(t *testing.T) {
			seed.Tell(t, s)
			checkRandomRights(t, b, s)
		})
	}
}

// The service checks only passwords, so the stored user's grants apply.
func TestRandomRightsHoldForAnExternalUser(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: startAuthService(t).env("user")})
	admin.CallAPI(t, b.HTTP, "PUT users/ann", `{"password_hash": "", "tags": ""}`)
	for _, s := range seed.Draw(2) {
		seed.Tell(t, s)
		checkRandomRights(t, b, s)
	}
}

func checkRandomRights(t *testing.T, b *harness.Broker, s uint64) {
	r := rand.New(rand.NewPCG(s, 0))
	steps := drawGrants(r, "ann")
	var admin, ann *prober
	var may map[string]bool
	for _, used := range []bool{true, false} {
		admin = newProbedVhost(t, b, fmt.Sprintf("v%d-%v", s, used), used)
		aclStep("ann", "none", kadm.OpDescribe, kmsg.ACLPermissionTypeAllow).do(admin) // lets her in for good
		r.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
		for _, step := range steps {
			t.Logf("%s: %s", admin.vhost, step.text)
			step.do(admin)
		}
		ann = newProber(t, b, admin.vhost, "ann", "sesame")
		inUsed := may
		may = ann.probe()
		for action, allowed := range inUsed {
			if allowed != may[action] {
				t.Errorf("%s: allowed in the used vhost: %v, in the fresh one: %v", action, allowed, may[action])
			}
		}
	}
	narrowing := []rightsStep{drawACL(r, "ann", kmsg.ACLPermissionTypeDeny)}
	for _, step := range steps {
		if step.revoke != nil {
			narrowing = append(narrowing, *step.revoke)
		}
	}
	r.Shuffle(len(narrowing), func(i, j int) { narrowing[i], narrowing[j] = narrowing[j], narrowing[i] })
	checkProtocolsAgree(t, may)
	for _, step := range narrowing {
		t.Log(step.text)
		step.do(admin)
		before := may
		may = ann.probe()
		for action, allowed := range may {
			if allowed && !before[action] {
				t.Errorf("%s is allowed only since: %s", action, step.text)
			}
		}
		checkProtocolsAgree(t, may)
	}
	if may["put events by Kafka"] || may["get by AMQP"] {
		t.Errorf("without any allow she may: %v", may)
	}
}

// checkProtocolsAgree checks that the protocols which have an action give one verdict on it.
func checkProtocolsAgree(t *testing.T, may map[string]bool) {
	first := map[string]string{}
	for _, probe := range slices.Sorted(maps.Keys(may)) {
		action, _, _ := strings.Cut(probe, " by ")
		if other, seen := first[action]; !seen {
			first[action] = probe
		} else if may[probe] != may[other] {
			t.Errorf("%s: %v, but %s: %v", other, may[other], probe, may[probe])
		}
	}
}

func TestKeyRulesHoldThroughRouteExchange(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: harness.AnonymousLocal()})
	admin.LoginSays(t, b, "user add ann", 0)
	admin := newProbedVhost(t, b, "site", false)
	apiStep("PUT", "permissions/%s/ann", `{"configure":"","write":"^routed$","read":""}`).do(admin)
	ann := newProber(t, b, "site", "ann", "sesame")
	if !ann.produces("routed", "other.x") {
		t.Error("a producer without key rules is refused")
	}
	apiStep("PUT", "topic-permissions/%s/ann", `{"exchange":"amq.topic","write":"^own","read":""}`).do(admin)
	if !ann.produces("routed", "own.x") || ann.produces("routed", "other.x") {
		t.Error("the topic permission does not decide")
	}

	admin.vhost = "%2F"
	apiStep("PUT", "polylog/mosquitto-acl/%s", "topic write own/#\n").do(admin)
	anonymous := &prober{t: t, kafka: client.Kafka(t, b, namingVersions())}
	_, err := kadm.NewClient(anonymous.kafka).CreateTopic(t.Context(), 1, 1, map[string]*string{"route.exchange": new("amq.topic")}, "mine")
	must(t, err)
	if !anonymous.produces("mine", "own.x") || anonymous.produces("mine", "other.x") {
		t.Error("the rules of anonymous clients do not decide")
	}
}

func TestAnotherNodeHasAChangeOfRightsWhenItIsAnswered(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{})
	admin.LoginSays(t, c.Nodes[0], "user add ann", 0)
	admin := newProbedVhost(t, c.Nodes[0], "site", false)
	permit := func(read string) {
		apiStep(http.MethodPut, "permissions/%s/ann", `{"configure":"","write":"","read":"`+read+`"}`).do(admin)
	}
	permit("")
	ann := newProber(t, c.Nodes[1], "site", "ann", "sesame")
	for i := range 20 {
		allowed := i%2 == 0
		permit(map[bool]string{true: "^orders$", false: ""}[allowed])
		// A machine that stalls a node for seconds makes the change go on without it, and say so.
		if ann.fetches("orders") != allowed && !strings.Contains(c.Nodes[0].Log(), "has not confirmed") {
			t.Fatalf("change %d is not followed", i)
		}
	}
	if strings.Contains(c.Nodes[0].Log(), "too old to confirm changes") {
		t.Error("the nodes do not answer each other's question")
	}
}
