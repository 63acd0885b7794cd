package access

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// decisionsMax bounds the decisions that a principal remembers, of resources and of keys each.
const decisionsMax = 1024

// state is what the table gives a principal at one generation.
type state struct {
	generation uint64
	ended      error // why the principal may no longer be in the vhost; nil while it may
	tags       []string
	spellings  []spelling

	permissions []*permissionRow
	topics      map[string][]*TopicPermission // the key rules, by exchange; all must allow a key
	scopes      scopes
	mqttScopes  scopes // nil unless they differ from scopes
	hasACLs     bool
	hasDenies   bool
	allowsAll   bool // a permission gives everything, and no row denies anything
	limitsKeys  bool // some key rule exists
	limitsMQTT  bool // a key rule exists for MQTTExchange

	mqtt               *mqttLimits   // the rules of an ACL file
	hasOwnMQTTRules    bool          // the file names the principal
	hasMQTTExpressions bool          // a topic permission or a scope limits the keys of MQTTExchange
	mqttRights         atomic.Uint32 // the rights on MQTTExchange that are known to be given

	// lastWrite and lastOther are the latest decisions on Put or Publish, and on other rights. A
	// client that stays with one queue or exchange is checked against them without the lock.
	lastWrite, lastOther atomic.Pointer[decision]

	mu        sync.Mutex
	decisions map[Resource]*decision
	keys      map[keyQuestion]bool
	matchers  map[keyQuestion][]matcher // of the key rules, under a question without a key
}

// decision holds the rights on a resource that have been asked for so far, and which are given. It
// never changes.
type decision struct {
	on           Resource
	asked, given Right
}

var undecided decision

type keyQuestion struct {
	right         Right
	exchange, key string
	isMQTT        bool // the key is an MQTT topic or filter with its dots and slashes swapped
}

// resolve collects what the rows give to the principal.
func (p *Principal) resolve(r *rows) *state {
	t, id, vhost := p.table, &p.id, p.vhost
	granted, err := t.grantsOf(id, p.account)
	if err != nil {
		return &state{ended: err}
	}
	s := &state{spellings: t.spellingsOf(r, id), scopes: granted.scopesIn(vhost), mqttScopes: granted.forMQTT().scopesIn(vhost)}
	if s.tags, s.ended = t.tags(r, id, granted); s.ended != nil {
		return s
	}
	if id.Anonymous && !t.admitsAnonymous(r, id, vhost) {
		s.ended = ErrNeedsLogin
		return s
	}
	own, everyone := s.collect(r, vhost, id.Host), r.of(Everyone, vhost)
	switch {
	case vhost == topic.DefaultNamespace && t.hasAnonymousDefault(r, id):
		own.permissions = []*permissionRow{allPermission}
	case !t.hasVhost(r, vhost):
		s.ended = &NotFoundError{"vhost", vhost}
		return s
	case id.Kind() == LocalIdentity:
		own.permissions = []*permissionRow{t.permission(r, id.Name, vhost)}
	case p.features.Resources:
		own.permissions = []*permissionRow{allPermission}
	}
	if s.ended = p.checkAdmission(); s.ended != nil {
		return s
	}
	s.noteACLs(everyone)
	for _, permission := range own.permissions {
		if permission != nil {
			s.permissions = append(s.permissions, permission)
			s.allowsAll = s.allowsAll || permission.allowsAll() && !s.hasDenies
		}
	}
	if len(s.scopes) > 0 {
		s.permissions = append(s.permissions, s.scopes.permission())
	}
	s.limitsKeys = len(s.topics) > 0 || slices.ContainsFunc(s.scopes, func(s Scope) bool { return !s.hasAllKeys() })
	s.limitsMQTT = s.topics[MQTTExchange] != nil || s.scopes.limitKeys(MQTTExchange)
	s.hasMQTTExpressions = s.limitsMQTT
	s.hasOwnMQTTRules = own.mqtt != nil || own.restrictingMQTT != nil
	exempt := len(s.permissions) > 0 || own.exempt || p.features.Roles // leaving a group gives nothing
	s.mqtt = mqttLimitsOf(own.mqtt, everyone.mqtt, id, p.clientID, exempt).restrictedBy(own.restrictingMQTT)
	if s.mqtt != nil || p.features.Keys {
		s.limitsKeys, s.limitsMQTT = true, true
	}
	if len(s.permissions) == 0 && s.mqtt.rights(Exchange(MQTTExchange)) == 0 && !own.hasAllowACL && !everyone.acls.allowsAny(id.Host) {
		s.ended = &VhostRefusedError{id.Name, vhost}
	}
	return s
}

// ownGrants combines the rows under a principal's spellings.
type ownGrants struct {
	permissions           []*permissionRow // nil for a spelling without one
	mqtt, restrictingMQTT *mqttRow
	exempt, hasAllowACL   bool
}

// collect notes the key rules and ACLs of the state's spellings, and returns their other rows.
func (s *state) collect(r *rows, vhost, host string) (own ownGrants) {
	for _, spelled := range s.spellings {
		g := r.of(spelled.name, vhost)
		s.noteACLs(g)
		for exchange, rule := range g.topics {
			if s.topics == nil {
				s.topics = map[string][]*TopicPermission{}
			}
			s.topics[exchange] = append(s.topics[exchange], rule)
		}
		if spelled.onlyRestricts {
			own.restrictingMQTT = joinMQTTRows(own.restrictingMQTT, g.mqtt)
			continue
		}
		own.permissions, own.mqtt = append(own.permissions, g.permission), joinMQTTRows(own.mqtt, g.mqtt)
		own.exempt, own.hasAllowACL = own.exempt || g.exempt, own.hasAllowACL || g.acls.allowsAny(host)
	}
	return own
}

func (s *state) noteACLs(g *grants) {
	s.hasACLs, s.hasDenies = s.hasACLs || len(g.acls.byPattern) > 0, s.hasDenies || g.acls.denies > 0
}

// tags returns an identity's tags, or the reason why the identity no longer counts.
func (t *Table) tags(r *rows, id *Identity, granted *Token) ([]string, error) {
	switch u := t.user(r, id.Name); {
	case len(r.unreadable) > 0 && !(id.Kind() == LocalIdentity && u != nil && u.Fixed):
		return nil, errUnreadable
	case t.hasAnonymousDefault(r, id):
		return []string{TagMonitoring}, nil
	case id.Anonymous:
		return nil, nil
	case id.Kind() == ExternalIdentity:
		return t.tagsOfExternal(r, id, granted, u)
	case id.Kind() == TokenIdentity:
		return tagsOfToken(id, u)
	case u == nil:
		return nil, &NotFoundError{"user", id.Name}
	default:
		return u.Tags, nil
	}
}

var errUnreadable = errors.New("the table of permissions has a row that this node cannot read")

func hasTag(tags []string, wanted string) bool {
	return slices.ContainsFunc(tags, func(has string) bool { return includes(has, wanted) })
}

// missing returns those of the wanted rights that the table does not give on a resource.
func (p *Principal) missing(wanted Right, r Resource) Right {
	s := p.current()
	switch {
	case s.ended != nil:
		return wanted
	case s.allowsAll && !r.internal && !r.undelivered && !(r.feed && s.limitsKeys) && r.Kind != KindCluster && !(r.mqtt && s.limitsMQTT):
		return 0
	}
	last := &s.lastOther
	if wanted&(Put|Publish) != 0 {
		last = &s.lastWrite
	}
	if d := last.Load(); d != nil && wanted&^d.given == 0 && d.on == r {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	d := cmp.Or(s.decisions[r], &undecided)
	if open := wanted &^ d.asked; open != 0 {
		given, err := p.decide(s, open, r)
		if err != nil { // a busy machine may have caused the timeout, so the answer is not kept
			p.table.refusals.log(p.table, "access refused: a permission pattern of %s took too long to match %v", quote(p.id.Name), r)
			return open&^given | wanted&d.asked&^d.given
		}
		r.Name = strings.Clone(r.Name) // callers may pass a name that lies in a buffer
		d = &decision{r, d.asked | open, d.given | given&open}
		s.decisions = remember(s.decisions, r, d, len(r.Name))
	}
	last.Store(d)
	return wanted &^ d.given
}

// remember adds to a cache of decisions. A full cache starts again, and long names stay out.
func remember[K comparable, V any](cache map[K]V, key K, value V, nameLength int) map[K]V {
	if cache == nil || len(cache) >= decisionsMax {
		cache = map[K]V{}
	}
	if nameLength <= nameMax {
		cache[key] = value
	}
	return cache
}

// decide returns the rights on a resource. Only those that are wanted are sure to be among them.
func (p *Principal) decide(s *state, wanted Right, r Resource) (given Right, err error) {
	// A user who may read some MQTT keys only must not get them all by fetching their topic.
	if !r.mqtt || !s.limitsMQTT {
		for _, permission := range s.permissions {
			rights, failure := permission.rights(wanted, r)
			given, err = given|rights, errors.Join(err, failure)
		}
	}
	acls := p.judgeACLs(s, r)
	given |= acls.allowed | s.mqtt.rights(r)
	switch {
	case r.Kind == KindCluster && hasTag(s.tags, TagAdministrator):
		given |= Describe | Alter | DescribeConfigs | AlterConfigs
	case r.Kind == KindTopic && wanted&Create != 0: // as in Kafka, the cluster's Create covers all topics
		cluster := p.judgeACLs(s, Cluster())
		given |= cluster.allowed &^ cluster.denied & Create
	}
	if r.internal { // such a topic has the records of other vhosts
		given = given&^(Read|Take) | acls.byName&Read
		if hasTag(s.tags, TagMonitoring) {
			given |= Read | Describe | DescribeConfigs
		}
	}
	if r.undelivered && !hasTag(s.tags, TagAdministrator) { // it has the messages of every queue
		given = given&(Describe|DescribeConfigs) | acls.byName
	}
	// By a feed's name a user would get past its rights on the exchange and the key.
	if r.feed && !hasTag(s.tags, TagAdministrator) {
		given &= Describe | DescribeConfigs
	}
	return given &^ acls.denied, err
}

func (p *Principal) judgeACLs(s *state, r Resource) (v aclVerdict) {
	if s.hasACLs {
		t := p.table
		t.mu.RLock()
		defer t.mu.RUnlock()
		for _, spelled := range s.spellings {
			before := v
			t.rows.of(spelled.name, p.vhost).acls.judge(&v, r, p.id.Host)
			if spelled.onlyRestricts {
				v.allowed, v.byName = before.allowed, before.byName
			}
		}
		t.rows.of(Everyone, p.vhost).acls.judge(&v, r, p.id.Host)
	}
	if p.exempt {
		v.denied = 0
	}
	return v
}

func (p *Principal) mayUseKey(q keyQuestion) bool {
	s := p.current()
	if s.ended != nil || !s.limitsKeys || len(s.topics)+len(s.scopes) == 0 {
		return s.ended == nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	allowed, known := s.keys[q]
	if !known {
		var err error
		q.exchange, q.key = strings.Clone(q.exchange), strings.Clone(q.key)
		if allowed, err = p.decideKey(s, q); err != nil {
			return false
		}
		s.keys = remember(s.keys, q, allowed, len(q.key))
	}
	return allowed
}

func (p *Principal) decideKey(s *state, q keyQuestion) (bool, error) {
	permission := "read"
	if q.right == Publish {
		permission = "write"
	}
	scopes := s.scopes
	if q.isMQTT && s.mqttScopes != nil {
		scopes = s.mqttScopes
	} else if q.exchange == MQTTExchange && s.mqttScopes != nil {
		scopes = scopes.withoutSlashedNames(s.mqttScopes)
	}
	if s.scopes.limitKeys(q.exchange) && !scopes.allowKey(permission, q.exchange, q.key) {
		return false, nil
	}
	for _, matches := range p.matchersFor(s, q) {
		if allowed, err := matches(q.key); !allowed || err != nil {
			return false, err
		}
	}
	return true, nil
}

// matchersFor returns the compiled key rules of a question's exchange. The caller holds s.mu.
func (p *Principal) matchersFor(s *state, q keyQuestion) []matcher {
	q.key = ""
	all := s.matchers[q]
	if all != nil || s.topics[q.exchange] == nil {
		return all
	}
	for _, rule := range s.topics[q.exchange] {
		m, err := CompilePattern(p.fillVariables(rule, q))
		if err != nil {
			m = matchNone // a client id made the expression too long
		}
		all = append(all, m)
	}
	s.matchers = remember(s.matchers, q, all, 0)
	return all
}
