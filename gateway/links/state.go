package links

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

// These are the parameter components that define links.
const (
	Shovel      = "shovel"
	Upstream    = "federation-upstream"
	UpstreamSet = "federation-upstream-set"
	Bridge      = "bridge"
)

const statePrefix, progressPrefix = "link/", "link-at/"

func IsComponent(name string) bool {
	return slices.Contains([]string{Shovel, Upstream, UpstreamSet, Bridge}, name)
}

// state records that a user has started a link parameter.
type state struct {
	ID string `json:"id"` // stays the same when the parameter changes
	// Of is the digest of the parameter's value. A value that was stored in another way, as by an
	// older node, does not run with the creator's permissions.
	Of string `json:"of"`
	// Creator is nil for the settings and http.secret, which have all permissions.
	Creator *access.Identity `json:"creator,omitempty"`
	Paused  bool             `json:"paused,omitempty"`
	// IsImported means that an import paused the link, because the source broker runs it until the
	// operator hands it over.
	IsImported bool  `json:"imported,omitempty"`
	Changed    int64 `json:"changed"` // Unix ms
	// MayReplay is set by PreventReplays, and cleared when the link is resumed.
	MayReplay bool `json:"may_replay,omitempty"`
}

func sized(name string) string { return string([]byte{byte(len(name))}) + name }

func keyOf(prefix string, p policy.Parameter) string {
	return prefix + sized(p.Vhost) + sized(p.Component) + p.Name
}

// parameterOf returns the vhost, component and name in a state's key.
func parameterOf(key string) (p policy.Parameter) {
	p.Name = strings.TrimPrefix(key, statePrefix)
	for _, to := range []*string{&p.Vhost, &p.Component} {
		if p.Name != "" {
			end := min(1+int(p.Name[0]), len(p.Name))
			*to, p.Name = p.Name[1:end], p.Name[end:]
		}
	}
	return p
}

func digest(parts ...[]byte) string {
	sum := sha256.Sum256(bytes.Join(parts, []byte{0}))
	return hex.EncodeToString(sum[:12])
}

// readState returns a parameter's state and its encoding, or the zero state and nil.
func readState(store *logstore.Store, p policy.Parameter) (s state, raw []byte) {
	raw, _ = store.Get(keyOf(statePrefix, p))
	if json.Unmarshal(raw, &s) != nil {
		return state{}, nil
	}
	return s, raw
}

// storing returns the operations that give a parameter a state.
func storing(c *api.Call, p policy.Parameter, s state) (do []logstore.Op) {
	if s.ID == "" {
		s.ID, do = strings.ToLower(rand.Text()[:12]), append(do, logstore.Remove(keyOf(progressPrefix, p)))
	}
	s.Of, s.Changed = digest(p.Value), max(c.Now().UnixMilli(), s.Changed+1)
	raw, _ := json.Marshal(s) // the value has only strings, numbers and booleans
	return append(do, logstore.Put(keyOf(statePrefix, p), raw))
}

// noExpiry replaces the expiry of an administrator's token. It is a date and not a flag, so that
// older releases keep the link running too.
var noExpiry = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)

// ExpiresWithToken reports whether the caller's links stop when its token expires. An
// administrator's links do not, because an administrator could also create a permanent user.
func ExpiresWithToken(c *api.Call) bool {
	return c.Caller.Identity.Kind() == access.TokenIdentity && !c.Table.HasTag(c.Caller.Identity, access.TagAdministrator)
}

func creatorOf(c *api.Call) *access.Identity {
	if c.Caller.Table == nil {
		return nil
	}
	id := c.Caller.Identity
	if u, found := c.Table.User(id.Name); found {
		id.Serial = u.Serial
	}
	if id.Kind() == access.TokenIdentity && !ExpiresWithToken(c) {
		id.Token = new(*id.Token)
		id.Token.Expires = noExpiry
	}
	return &id
}

// checkCreator returns an error if the creator could not create links in the vhost any more.
func (s *state) checkCreator(table *access.Table, vhost string) error {
	if s.Creator == nil {
		return nil
	}
	p := table.Resume(*s.Creator, vhost, "")
	switch err := p.Err(); {
	case errtype.Is[*access.VhostRefusedError](err) && !p.IsDeleted() && table.HasTag(*s.Creator, access.TagAdministrator):
		return nil
	case err != nil:
		return err
	}
	return table.AllowTag(*s.Creator, access.TagPolicymaker)
}

// Put stores a parameter, and starts it with the caller's permissions. A paused link stays paused.
// startsPaused applies to a new or changed link.
func Put(c *api.Call, p policy.Parameter, startsPaused bool) (created bool, err error) {
	if p.Component == UpstreamSet {
		return c.Policies().SetParameter(c.Ctx, p)
	}
	s, raw := readState(c.Store, p)
	if c.Policies().Parameter(p) == nil {
		s = state{}
	}
	isSame, creator := s.Of == digest(p.Value), creatorOf(c)
	s.Creator = creator
	if startsPaused && !isSame && !s.Paused {
		planned, _, _ := parse(p)
		s.Paused, s.IsImported = true, planned.limit == noLimit // a limited shovel that the source will finish must not run again here
	}
	if again, _ := json.Marshal(s); isSame && bytes.Equal(again, raw) {
		return c.Policies().SetParameter(c.Ctx, p)
	}
	return c.Policies().SetParameterWith(c.Ctx, p, storing(c, p, s)...)
}

// IsStored reports whether the parameter exists with this value, and whether it was ever started.
func IsStored(b *api.Broker, p policy.Parameter) (isStored, wasStarted bool) {
	s, _ := readState(b.Store, p)
	return bytes.Equal(b.Policies().Parameter(p), p.Value), s.Of == digest(p.Value)
}

// SetPaused pauses or resumes the links of a parameter. Resuming retries immediately. The caller
// becomes the creator only if there is none, so that nobody lends their permissions unknowingly.
func SetPaused(c *api.Call, p policy.Parameter, paused bool) error {
	if p.Value = c.Policies().Parameter(p); p.Value == nil || !IsComponent(p.Component) || p.Component == UpstreamSet {
		return api.ErrNotFound
	}
	s, _ := readState(c.Store, p)
	isInert := s.Of != digest(p.Value)
	if isInert && paused {
		return nil
	}
	if isInert || !paused && s.hasLostCreator(c.Table, p.Vhost) {
		s.Creator = creatorOf(c)
	}
	s.Paused, s.IsImported, s.MayReplay = paused, false, s.MayReplay && paused
	// This must work on a full disk, because a link may be what fills the disk or what drains it.
	_, err := c.Store.Commit(c.Ctx, logstore.Txn{Do: storing(c, p, s), FreesSpace: true})
	return err
}

func (s *state) hasLostCreator(table *access.Table, vhost string) bool {
	if s.Creator == nil {
		return false
	}
	p := table.Resume(*s.Creator, vhost, "").Confirm()
	if s.Creator.Kind() == access.ExternalIdentity {
		return p.Err() != nil && !errors.Is(p.Err(), access.ErrUndecided)
	}
	return p.IsDeleted() || errors.Is(p.Err(), access.ErrExpired)
}

// Delete removes a parameter with its links. The error may be policy.ErrNotFound.
func Delete(ctx context.Context, b *api.Broker, p policy.Parameter) error {
	_, raw := readState(b.Store, p)
	if err := b.Policies().DeleteParameter(ctx, p); err != nil || raw == nil {
		return err
	}
	return forget(ctx, b.Store, p, raw)
}

// forget removes the keys of a deleted parameter, unless a new one of that name owns them.
func forget(ctx context.Context, store *logstore.Store, p policy.Parameter, raw []byte) error {
	key := keyOf(statePrefix, p)
	_, err := store.Commit(ctx, logstore.Txn{
		If: []logstore.Condition{logstore.KeyIs(key, raw)},
		Do: []logstore.Op{logstore.Remove(key), logstore.Remove(keyOf(progressPrefix, p))}, FreesSpace: true,
	})
	if errors.Is(err, logstore.ErrConflict) {
		return nil
	}
	return err
}

type progress struct {
	// Offsets holds the next offset of each partition of a stream, or -1 for the definition's start
	// position. In identifies the stream and the requested start, and the offsets are valid only for
	// those. In also identifies a source that is a queue.
	Offsets []int64 `json:"offsets,omitempty"`
	In      string  `json:"in,omitempty"`
	// Marks holds a checksum of the last message in each partition of a remote stream, or 0.
	Marks []uint32 `json:"marks,omitempty"`
	// Stream is the source's name, if the source has turned out to be a stream or a topic.
	Stream string `json:"stream,omitempty"`
	// IsQueue means that a remote source has turned out not to be a stream.
	IsQueue bool `json:"queue,omitempty"`
	// Began is when the shovel first read a remote stream from its end, in Unix milliseconds.
	Began int64 `json:"began,omitempty"`
	// Left is how many messages the shovel moves before it deletes itself. It applies only to the
	// parameter value whose digest is Of.
	Left int64  `json:"left,omitempty"`
	Of   string `json:"of,omitempty"`
	// Bound has the exchange and the key of each binding that the shovel's own queue may have.
	Bound [][2]string `json:"bound,omitempty"`
	// Consumer is the key of the link's last consumer of a local queue.
	Consumer []byte `json:"consumer,omitempty"`
}

func readProgress(store *logstore.Store, p policy.Parameter) (at progress, raw []byte) {
	if raw, _ = store.Get(keyOf(progressPrefix, p)); json.Unmarshal(raw, &at) != nil {
		at = progress{}
	}
	return at, raw
}
