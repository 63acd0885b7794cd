package schema

import (
	"context"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/internal/prefix"
)

// DeleteSubject soft-deletes the versions of a subject, and returns them. Their schemas can still
// be read by ID. A permanent deletion removes the versions, and must follow a soft deletion.
func (v Vhost) DeleteSubject(ctx context.Context, subject string, permanently bool) (deleted []Version, err error) {
	err = v.change(ctx, func(c *change) error {
		all, err := c.Versions(subject, true)
		if err != nil {
			return err
		}
		switch deleted = c.All(subject+"\x00", false); {
		case permanently && len(deleted) > 0:
			return Refuse(SubjectNotDeleted, "the subject '%s' must be soft-deleted before it is deleted permanently", subject)
		case permanently:
			deleted = all
		case len(deleted) == 0:
			return Refuse(SubjectDeleted, "the subject '%s' is already soft-deleted; use permanent=true to delete it permanently", subject)
		}
		if err := c.delete(deleted, permanently); err != nil {
			return err
		}
		c.remove(c.settingsKey(subject))
		if permanently || c.Mode(subject) != Import {
			c.remove(c.modeKey(subject))
		}
		return nil
	})
	return deleted, err
}

// DeleteVersion is DeleteSubject for one version.
func (v Vhost) DeleteVersion(ctx context.Context, subject string, number int, permanently bool) (x Version, err error) {
	err = v.change(ctx, func(c *change) (err error) {
		switch x, err = c.Version(subject, number, permanently || number != Latest); {
		case err != nil:
			return err
		case permanently && !x.Deleted:
			return Refuse(VersionNotDeleted, "version %d of '%s' must be soft-deleted before it is deleted permanently", x.Number, subject)
		case !permanently && x.Deleted:
			return Refuse(VersionDeleted, "version %d of '%s' is already soft-deleted; use permanent=true to delete it permanently", x.Number, subject)
		}
		return c.delete([]Version{x}, permanently)
	})
	return x, err
}

func (c *change) delete(versions []Version, permanently bool) error {
	subject := versions[0].Subject
	if mode := c.Mode(subject); mode != ReadWrite && mode != Import {
		return readOnly(subject)
	}
	stays := func(x Version) bool {
		_, isGoing := slices.BinarySearchFunc(versions, x.Number, func(going Version, n int) int { return going.Number - n })
		return x.Subject != subject || !isGoing
	}
	removed := map[int]bool{}
	for _, x := range versions {
		for _, id := range c.Referrers(x, permanently) {
			if slices.ContainsFunc(c.Uses(id, permanently), stays) {
				return Refuse(Referenced, "the schema %d refers to version %d of '%s'", id, x.Number, subject)
			}
		}
		x.Deleted = true
		if !permanently {
			c.put(c.versionsPrefix()+x.place(), x.encode())
			continue
		}
		c.remove(c.versionsPrefix() + x.place())
		for _, id := range append(c.FormerIDs(x), x.ID) {
			c.remove(c.usesPrefix(id) + x.place())
			if removed[id] || slices.ContainsFunc(c.Uses(id, true), stays) {
				continue
			}
			removed[id] = true
			if err := c.removeSchema(id); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *change) removeSchema(id int) error {
	s, err := c.Schema(id)
	if err != nil {
		return err
	}
	c.remove(c.schemaKey(id))
	if c.r.Store.AllHaveRevision(revision.DeletedSchemas) && c.r.Store.Count(c.deletedPrefix()) < deletedMax {
		c.ops = append(c.ops, logstore.Put(c.deletedPrefix()+number(id), s.digest))
	}
	c.remove(c.guidKey(s.GUID))
	c.remove(c.digestPrefix(s.digest) + number(id))
	for _, r := range s.References {
		c.remove(c.referrersPrefix(r.Subject, r.Version) + number(id))
	}
	return nil
}

// Vhosts returns the vhosts for which the registry stores any data.
func (r *Registry) Vhosts() []string { return prefix.Namespaces(r.Store, keyPrefix) }

// DeleteVhost removes a vhost's registry. Each transaction has the given condition.
func (r *Registry) DeleteVhost(ctx context.Context, vhost string, only logstore.Condition) error {
	return prefix.Remove(ctx, r.Store, vhostPrefix(vhost), only, nil)
}
