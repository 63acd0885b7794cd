package schema

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

// Import is like Register in IMPORT mode, regardless of the subject's mode. It also copies
// x.Deleted, and accepts a schema that cannot be parsed.
func (v Vhost) Import(ctx context.Context, x Version, s Schema) (isNew bool, err error) {
	err = v.change(ctx, func(c *change) (err error) {
		isNew, err = c.copyVersion(ctx, x, s)
		return err
	})
	return isNew, err
}

// Assumed is a version that a dry run assumes to be imported already.
type Assumed struct {
	Subject string
	Version int
	Schema  Schema
}

// Foresee is a dry run of Import that assumes the given versions to be imported.
func (v Vhost) Foresee(ctx context.Context, x Version, s Schema, assumed []Assumed) (isNew bool, err error) {
	v.assumed = &assumed
	return (&change{Vhost: v}).copyVersion(ctx, x, s)
}

func (v Vhost) referenced(r Reference) (number int, s *Schema, err error) {
	x, err := v.Version(r.Subject, r.Version, true)
	if err == nil {
		s, err = v.Schema(x.ID)
		return x.Number, s, err
	}
	for i := 0; v.assumed != nil && i < len(*v.assumed); i++ {
		if a := (*v.assumed)[i]; a.Subject == r.Subject && a.Version == r.Version {
			a.Schema.Type = cmp.Or(a.Schema.Type, Avro)
			return a.Version, &a.Schema, nil
		}
	}
	return 0, nil, err
}

func (c *change) copyVersion(ctx context.Context, x Version, s Schema) (isNew bool, err error) {
	if err := CheckSubject(x.Subject); err != nil {
		return false, err
	}
	parsed, err := c.prepare(ctx, &s)
	if err != nil {
		return false, err
	}
	stored, err := c.importVersion(x.Subject, &s, parsed, x.Number)
	isNew = len(c.ops) > 0
	if err == nil && stored.Deleted != x.Deleted {
		stored.Deleted = x.Deleted
		c.put(c.versionsPrefix()+stored.place(), stored.encode())
	}
	if mode := c.Mode(x.Subject); len(c.ops) > 0 && mode != ReadWrite && mode != Import {
		return false, readOnly(x.Subject)
	}
	return isNew, err
}

// ReserveIDs makes new schemas get IDs above one that another registry has assigned. An import can
// still use the reserved IDs.
func (v Vhost) ReserveIDs(ctx context.Context, upTo int) error {
	if upTo < 0 || upTo > numberMax {
		return Refuse(NotPermitted, "schema IDs must not exceed %d", numberMax)
	}
	return v.change(ctx, func(c *change) error {
		c.lastID = max(c.lastID, upTo)
		return nil
	})
}

// HighestID returns the highest id that is taken or reserved.
func (v Vhost) HighestID() int {
	head, _ := v.r.Store.Get(v.headKey())
	return numberAtEnd(head)
}

// FormerIDs returns the IDs that a version had before an import gave its schema another one. They
// stay valid as long as the version exists, because records contain them.
func (v Vhost) FormerIDs(x Version) []int {
	s, err := v.Schema(x.ID)
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(v.numbersBelow(v.digestPrefix(s.digest)), func(id int) bool {
		_, isUsed := v.r.Store.Get(v.usesPrefix(id) + x.place())
		return id == x.ID || !isUsed
	})
}

var guidForm = regexp.MustCompile(`^([0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12})?$`)

// importVersion is idempotent. It never changes the meaning of an ID, a GUID or a version.
func (c *change) importVersion(subject string, s *Schema, parsed format.Schema, wanted int) (Version, error) {
	if err := checkFlaw(s, parsed, true); err != nil {
		return Version{}, err
	}
	if s.GUID = strings.ToLower(s.GUID); s.ID <= 0 || s.ID > numberMax || !guidForm.MatchString(s.GUID) {
		return Version{}, Refuse(NotPermitted, "'%s' is in IMPORT mode, so a schema needs a valid id; its GUID, if given, must also be valid", subject)
	}
	if stored, err := c.Schema(s.ID); err == nil && !slices.Equal(stored.digest, s.digest) {
		return Version{}, Refuse(NotPermitted, "the id %d belongs to another schema here", s.ID)
	}
	// IMPORT mode is how the users of other registries replace schemas, so it may reuse an ID.
	_, exists := c.r.Store.Get(c.schemaKey(s.ID))
	if former, _ := c.r.Store.Get(c.deletedPrefix() + number(s.ID)); former != nil && !exists && !slices.Equal(former, s.digest) && c.Mode(subject) != Import {
		return Version{}, Refuse(NotPermitted, "the id %d belonged to another schema here, with which records may have been written; "+
			"if there are none, set the registry's mode to IMPORT first", s.ID)
	}
	if stored, err := c.ByGUID(s.GUID); err == nil && !slices.Equal(stored.digest, s.digest) {
		return Version{}, Refuse(NotPermitted, "the GUID %s belongs to another schema here", s.GUID)
	}
	for _, x := range c.All(subject+"\x00", true) {
		if x.ID == s.ID && (x.Number == wanted || wanted <= 0 && !x.Deleted) {
			return x, nil
		} else if x.Number != wanted {
			continue
		}
		switch stored, err := c.Schema(x.ID); {
		case err != nil:
			return Version{}, err
		case !slices.Equal(stored.digest, s.digest) || !stored.hasContractOf(s):
			return Version{}, Refuse(NotPermitted, "version %d of the subject %s has another schema here", wanted, subject)
		case slices.Contains(c.FormerIDs(x), s.ID):
			return x, nil
		case !c.r.Store.AllHaveRevision(revision.FormerSchemaIDs):
			return Version{}, Refuse(NotPermitted, "version %d of the subject %s has another id here; upgrade all nodes first", wanted, subject)
		}
		// The version takes the imported ID, so that clients of both registries can read new records.
	}
	if wanted <= 0 {
		wanted = c.nextNumber(subject)
	}
	return c.add(subject, s, wanted)
}
