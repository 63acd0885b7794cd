package schema

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/format"
	"github.com/polylog-broker/polylog/viewlayer/internal/update"
)

const (
	numberMax  = math.MaxInt32 // the highest ID or version, because clients store them in 32 bits
	subjectMax = 512           // bytes
	// Every node holds the registry in memory. keysMax and bytesMax bound that of one vhost.
	keysMax, bytesMax = 500_000, 128 << 20
	versionsMax       = 10_000 // per subject, because one transaction deletes a subject
	// deletedMax bounds the remembered IDs of deleted schemas, which count towards keysMax.
	deletedMax = keysMax / 10
)

// change is a transaction on the registry of a vhost.
type change struct {
	Vhost
	lastID int
	bytes  int // total size of the values that hold schemas and settings
	ops    []logstore.Op
}

func (c *change) put(key string, value []byte) {
	c.remove(key)
	c.ops[len(c.ops)-1], c.bytes = logstore.Put(key, value), c.bytes+len(value)
}

func (c *change) remove(key string) {
	old, _ := c.r.Store.Get(key)
	c.ops, c.bytes = append(c.ops, logstore.Remove(key)), max(c.bytes-len(old), 0)
}

// change calls plan, and commits its operations durably unless the registry has changed meanwhile.
// In that case it starts again. In a cluster it returns once the other nodes have the change too.
func (v Vhost) change(ctx context.Context, plan func(*change) error) error {
	var seq uint64
	err := update.Run(ctx, v.r.Store, update.CallerCaughtUp, func() (err error) {
		seq, err = v.try(ctx, plan)
		return err
	})
	if err != nil {
		return err
	}
	if err := v.r.Store.AwaitDurable(ctx); err != nil || seq == 0 {
		return err
	}
	return v.r.awaitOtherNodes(ctx, seq)
}

// try returns the number of its transaction, or 0 if the plan changes nothing.
func (v Vhost) try(ctx context.Context, plan func(*change) error) (seq uint64, err error) {
	if err := v.r.changing.LockContext(ctx); err != nil {
		return 0, err
	}
	defer v.r.changing.Unlock()
	head, _ := v.r.Store.Get(v.headKey())
	before := numberAtEnd(head[:max(len(head)-4, 0)])
	c := &change{Vhost: v, lastID: numberAtEnd(head), bytes: before}
	if err := plan(c); err != nil || len(c.ops) == 0 && c.lastID == numberAtEnd(head) {
		return 0, err
	}
	if c.bytes > before && (c.bytes > bytesMax || v.r.Store.Count(v.prefix) > keysMax) {
		return 0, Refuse(NotPermitted, "the registry of this vhost is full; delete subjects permanently")
	}
	stamp := v.r.NewID()
	c.ops = append(c.ops, logstore.Put(v.headKey(), []byte(string(stamp[:])+number(c.bytes)+number(c.lastID))))
	unchanged := []logstore.Condition{logstore.KeyUnchanged(v.headKey(), head)}
	res, err := v.r.Store.Commit(ctx, logstore.Txn{If: unchanged, Do: c.ops, Wait: logstore.Relaxed})
	return res.Seq, err
}

// CheckSubject refuses a name that no subject can have.
func CheckSubject(subject string) error {
	switch {
	case subject == "" || len(subject) > subjectMax || !utf8.ValidString(subject) || strings.ContainsFunc(subject, unicode.IsControl):
		return Refuse(InvalidSubject, "a subject must have 1 to %d bytes of UTF-8, and no control characters", subjectMax)
	case strings.HasPrefix(subject, ":."):
		return Refuse(InvalidSubject, "the subject %q uses a schema context, which is not supported; use a vhost instead", subject)
	}
	return nil
}

// Register makes a schema the next version of a subject, unless a version already has it. In the
// mode Import, s.ID, s.GUID and the version's number are kept if they are set, and compatibility is
// not checked. isNew reports whether a version was added.
func (v Vhost) Register(ctx context.Context, subject string, s Schema, number int) (x Version, isNew bool, err error) {
	if err := CheckSubject(subject); err != nil {
		return x, false, err
	}
	if _, err := v.prepare(ctx, &s); err != nil { // parse outside the lock, so that other changes need not wait
		return x, false, err
	}
	err = v.change(ctx, func(c *change) (err error) {
		x, err = c.register(ctx, subject, s, number)
		isNew = len(c.ops) > 0
		return err
	})
	return x, isNew, err
}

func (c *change) register(ctx context.Context, subject string, s Schema, wanted int) (Version, error) {
	parsed, err := c.prepare(ctx, &s)
	if err != nil {
		return Version{}, err
	}
	mode := c.Mode(subject)
	if mode == Import && refuseOpaque(parsed) == nil {
		return c.importVersion(subject, &s, parsed, wanted)
	}
	live := c.All(subject+"\x00", false)
	if x, ok := c.newestEqual(ctx, live, &s, parsed); ok && (s.ID <= 0 || s.ID == x.ID) {
		return x, nil
	}
	next := c.nextNumber(subject)
	switch err := refuseOpaque(parsed); {
	case err != nil:
		return Version{}, err
	case mode != ReadWrite:
		return Version{}, readOnly(subject)
	case c.r.IsMigrating != nil && c.r.IsMigrating(c.name) && c.OwnMode(subject)+c.OwnMode("") == "":
		return Version{}, Refuse(NotPermitted, "the vhost is being migrated from Kafka, whose consumers could not read the new schema; register it in the "+
			"old registry and run 'polylog import schemas', or set this registry's mode to READWRITE if all clients use it. "+
			"If the migration is over, run 'polylog import forget'")
	case s.ID > 0:
		return Version{}, Refuse(NotPermitted, "cannot register a schema with an explicit id: '%s' is not in IMPORT mode", subject)
	case wanted > 0 && wanted != next:
		return Version{}, Refuse(InvalidSchema, "the next version of the subject is %d, and not %d", next, wanted)
	}
	if err := cmp.Or(ctx.Err(), checkFlaw(&s, parsed, false)); err != nil {
		return Version{}, err
	}
	if problems, err := c.compare(ctx, subject, &s, parsed, live); err != nil {
		return Version{}, err
	} else if problems != nil {
		return Version{}, Refuse(Incompatible, "the schema is incompatible with '%s' at the level %s: %s",
			subject, c.Level(subject), strings.Join(problems, "; "))
	}
	if len(live) > 0 && s.Metadata == nil && s.RuleSet == nil { // serializers do not send metadata or rules, and must not remove them
		if previous, err := c.Schema(live[len(live)-1].ID); err == nil {
			s.Metadata, s.RuleSet = previous.Metadata, previous.RuleSet
		}
	}
	s.ID, s.GUID = 0, ""
	return c.add(subject, &s, next)
}

func readOnly(subject string) error {
	return Refuse(NotPermitted, "the mode of '%s' is read-only", subject)
}

func (c *change) nextNumber(subject string) int {
	if all := c.All(subject+"\x00", true); len(all) > 0 {
		return all[len(all)-1].Number + 1
	}
	return 1
}

// add stores a version, and its schema if that is new. A schema without an ID gets the ID of an
// equal schema, or the next free one.
func (c *change) add(subject string, s *Schema, n int) (Version, error) {
	for _, id := range c.numbersBelow(c.digestPrefix(s.digest)) {
		if stored, err := c.Schema(id); s.ID == 0 && err == nil && stored.hasContractOf(s) {
			s.ID = id
		}
	}
	if s.ID == 0 {
		s.ID = max(c.lastID, c.r.floor()) + 1
	}
	if s.ID > numberMax || n > numberMax || c.r.Store.Count(c.subjectPrefix(subject)) >= versionsMax {
		return Version{}, Refuse(NotPermitted, "a subject can have at most %d versions, and ids and version numbers must not exceed %d", versionsMax, numberMax)
	}
	if _, exists := c.r.Store.Get(c.schemaKey(s.ID)); !exists {
		if err := c.addSchema(s); err != nil {
			return Version{}, err
		}
	}
	x := Version{Subject: subject, Number: n, ID: s.ID}
	c.put(c.versionsPrefix()+x.place(), x.encode())
	c.put(c.usesPrefix(x.ID)+x.place(), nil)
	return x, nil
}

func (c *change) addSchema(s *Schema) error {
	if s.GUID == "" {
		sum := sha256.Sum256(fmt.Appendf(nil, "%x %s %s", s.digest, s.Metadata, s.RuleSet))
		s.GUID = guidText(sum[:16])
	}
	if _, isTaken := c.r.Store.Get(c.guidKey(s.GUID)); isTaken { // an import has stored one schema under two IDs
		random := c.r.NewID()
		s.GUID = guidText(random[:])
	}
	value, err := s.encode()
	c.lastID = max(c.lastID, s.ID)
	c.put(c.schemaKey(s.ID), value)
	c.put(c.guidKey(s.GUID), []byte(number(s.ID)))
	c.put(c.digestPrefix(s.digest)+number(s.ID), nil)
	for _, r := range s.References {
		c.put(c.referrersPrefix(r.Subject, r.Version)+number(s.ID), nil)
	}
	return err
}

func guidText(b []byte) string {
	h := hex.EncodeToString(b)
	return h[:8] + "-" + h[8:12] + "-" + h[12:16] + "-" + h[16:20] + "-" + h[20:]
}

// Compare returns why a schema could not become the next version of a subject, under the subject's
// level. If against is not 0, it compares with that version alone.
func (v Vhost) Compare(ctx context.Context, subject string, s Schema, against int) (problems []string, err error) {
	versions := v.All(subject+"\x00", false)
	if against != 0 && (against != Latest || len(versions) > 0) {
		x, err := v.Version(subject, against, false)
		if err != nil {
			return nil, err
		}
		versions = []Version{x}
	}
	parsed, err := v.prepare(ctx, &s)
	if err != nil {
		return nil, err
	}
	if _, isThere := v.newestEqual(ctx, versions, &s, parsed); isThere {
		return nil, nil
	}
	if err := checkFlaw(&s, parsed, false); err != nil {
		return nil, err
	}
	return v.compare(ctx, subject, &s, parsed, versions)
}

// compare returns the incompatibilities with the newest version that has any.
func (v Vhost) compare(ctx context.Context, subject string, s *Schema, parsed format.Schema, versions []Version) (problems []string, err error) {
	level := v.Level(subject)
	direction, isTransitive := strings.CutSuffix(string(level), "_TRANSITIVE")
	if level == None {
		return nil, nil
	} else if !isTransitive {
		versions = versions[max(len(versions)-1, 0):]
	}
	for _, x := range slices.Backward(versions) {
		earlier, err := v.Schema(x.ID)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return nil, err
		} else if earlier.Type != s.Type {
			return []string{fmt.Sprintf("version %d has the type %s, and the new schema %s", x.Number, earlier.Type, s.Type)}, nil
		}
		old, err := v.parse(ctx, earlier)
		if err != nil {
			return nil, err
		} else if o, is := old.(*opaque); is {
			return []string{fmt.Sprintf("version %d was imported and cannot be parsed, so a new version requires the compatibility level NONE: %v", x.Number, o.reason)}, nil
		}
		note := func(what string, found []string) {
			for _, problem := range found {
				problems = append(problems, fmt.Sprintf(what+": %s", x.Number, problem))
			}
		}
		if direction != string(Forward) {
			note("the new schema cannot read version %d", parsed.Reads(old))
		}
		if direction != string(Backward) {
			note("version %d cannot read the new schema", old.Reads(parsed))
		}
		if problems != nil {
			break
		}
	}
	return problems, nil
}
