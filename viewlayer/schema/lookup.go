package schema

import (
	"cmp"
	"context"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

// A serializer sends its schema as its library formats it, which is rarely the registered text. An
// identical schema is found by its digest, and an equivalent one by parsing.

// comparedMax bounds the versions of a subject that one search parses, beginning with the newest.
const comparedMax = 200

// Lookup returns the newest version of a subject whose schema equals this one, or else the newest
// from which a code generator could have derived it. Metadata and rules count only if the given
// schema has some.
func (v Vhost) Lookup(ctx context.Context, subject string, s Schema, withDeleted bool) (Version, error) {
	return v.lookUp(ctx, subject, &s, withDeleted, true)
}

// Registered returns the existing version that Register would return for the schema.
func (v Vhost) Registered(ctx context.Context, subject string, s Schema) (Version, error) {
	return v.lookUp(ctx, subject, &s, false, false)
}

func (v Vhost) lookUp(ctx context.Context, subject string, s *Schema, withDeleted, isGenerated bool) (Version, error) {
	versions, err := v.Versions(subject, withDeleted)
	if err != nil {
		return Version{}, err
	}
	parsed, err := v.prepare(ctx, s)
	if err != nil {
		return Version{}, err
	}
	x, ok := v.newestEqual(ctx, versions, s, parsed)
	if !ok && isGenerated {
		x, ok = v.newestLike(ctx, versions, s, func(_ *Schema, m format.Meaning) bool { return m.Generated == parsed.Meaning().Generated })
	}
	if ok || ctx.Err() != nil {
		return x, ctx.Err()
	}
	return Version{}, cmp.Or(refuseOpaque(parsed), Refuse(NoSchema, "the schema is not found in this subject"))
}

// newestEqual returns the newest version that is equivalent to a schema. Different references count
// as a change, unless the schema has all its types inline.
func (v Vhost) newestEqual(ctx context.Context, versions []Version, s *Schema, parsed format.Schema) (x Version, ok bool) {
	ids := v.numbersBelow(v.digestPrefix(s.digest))
	for _, x := range slices.Backward(versions) {
		if !slices.Contains(ids, x.ID) {
			continue
		}
		if stored, err := v.Schema(x.ID); err == nil && stored.serves(s) {
			return x, true
		}
	}
	if s.Type == JSON { // the digest covers all equivalent spellings
		return Version{}, false
	}
	return v.newestLike(ctx, versions, s, func(stored *Schema, m format.Meaning) bool {
		isOther := func(r Reference) bool { return !slices.Contains(stored.References, r) }
		return m.Whole == parsed.Meaning().Whole && !slices.ContainsFunc(s.References, isOther)
	})
}

// comparedBytesMax bounds the text that a search parses, because a registration blocks all others.
const comparedBytesMax = 8 << 20

func (v Vhost) newestLike(ctx context.Context, versions []Version, s *Schema, isLike func(*Schema, format.Meaning) bool) (x Version, ok bool) {
	bytes := 0
	for _, x := range slices.Backward(versions[max(len(versions)-comparedMax, 0):]) {
		stored, err := v.Schema(x.ID)
		if err != nil || stored.Type != s.Type || !stored.serves(s) {
			continue
		}
		if bytes += len(stored.Text); bytes > comparedBytesMax {
			break
		}
		if parsed, err := v.parse(ctx, stored); err == nil && isLike(stored, parsed.Meaning()) {
			return x, true
		}
	}
	return Version{}, false
}

// serves reports whether a schema has the metadata and rules that the client has specified, if any.
func (s *Schema) serves(asked *Schema) bool {
	return asked.Metadata == nil && asked.RuleSet == nil || s.hasContractOf(asked)
}

func (s *Schema) hasContractOf(other *Schema) bool {
	return slices.Equal(s.Metadata, other.Metadata) && slices.Equal(s.RuleSet, other.RuleSet)
}
