package polylog

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/publish"
)

// importRecords stores record batches at their offsets. Each piece succeeds or fails independently.
func (c *call) importRecords() (any, error) {
	line, body, _ := bytes.Cut(c.Body, []byte("\n"))
	if err := c.HoldDecoded(line); err != nil {
		return nil, err
	}
	var pieces []importapi.Piece
	if json.Unmarshal(line, &pieces) != nil {
		return nil, api.BadRequest("the body needs a JSON list of pieces as its first line")
	}
	var steps []func() error
	for _, p := range pieces {
		if p.Bytes < 0 || p.Bytes > len(body) {
			return nil, api.BadRequest("the body ends within the batches of topic '%.255s'", p.Topic)
		}
		batches := body[:p.Bytes]
		body, steps = body[p.Bytes:], append(steps, func() error { return c.importPiece(p, batches) })
	}
	return api.NoContent, api.InParallel(steps, func(step func() error) error { return step() })
}

func (c *call) importPiece(p importapi.Piece, raw []byte) error {
	t, err := c.findImported(p.Topic)
	if err != nil {
		return err
	}
	// With -back, -finish runs while a following importer is copying, and that importer must reload
	// the topic's state.
	if !t.Importing && strings.HasPrefix(c.Topics.ImportSource(t), importapi.KafkaSource) {
		return fmt.Errorf("%w: the import of topic '%s' is finished", logstore.ErrConflict, t.Name)
	}
	var batches []record.Batch
	for len(raw) > 0 {
		var b record.Batch
		if b, raw, err = record.Parse(raw); err != nil {
			return api.BadRequest("partition %d of topic '%s': %v", p.Partition, t.Name, err)
		}
		batches = append(batches, b)
	}
	im, err := publish.OpenImport(c.Ctx, c.Store, t, p.Partition, p.From)
	if err != nil {
		return err
	}
	if p.Before != nil && p.From > 0 {
		last, _, _ := publish.ReadCommitted(c.Store, t.Shards[p.Partition], p.From-1, 1) // a deleted record cannot be compared
		if own := importapi.Checksum(last, p.From-1); own != nil && *own != *p.Before {
			return api.BadRequest("partition %d of topic '%s' has another record at offset %d at the source, which has lost records; "+
				"only the topic here still has those, so save them before you delete it and import it afresh", p.Partition, t.Name, p.From-1)
		}
	}
	first := p.To
	if len(batches) > 0 {
		first = batches[0].BaseOffset()
	}
	if err := im.NoteGap(c.Ctx, logstore.Range{From: p.From, To: first}); err != nil {
		return err
	}
	return im.Store(c.Ctx, batches, p.To)
}

// importOffsets stores groups' offsets. It skips a group that has members here. An empty list
// announces offsets.
func (c *call) importOffsets() (any, error) {
	var all []importapi.Offsets
	if err := c.decodeBody(&all); err != nil {
		return nil, err
	}
	byGroup := map[string][]importapi.Offsets{} // the transactions of one group would conflict
	var names []string
	for _, o := range all {
		if byGroup[o.Group] = append(byGroup[o.Group], o); len(byGroup[o.Group]) == 1 {
			names = append(names, o.Group)
		}
	}
	var mu sync.Mutex
	refusals := importapi.Refusals{}
	return refusals, api.InParallel(names, func(name string) error {
		err := c.importGroup(name, byGroup[name])
		isOwn := httpcall.IsAny(err, new(*group.NonEmptyGroupError), new(*group.InvalidGroupError), new(*group.TypeError), new(*access.RefusedError))
		if !isOwn && !errors.Is(err, errFurther) && !errors.Is(err, errRewound) {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		refusals[name] = err.Error()
		if errtype.Is[*group.NonEmptyGroupError](err) {
			refusals[name] = importapi.HasMembers
		}
		return nil
	})
}

var errFurther, errRewound = errors.New(importapi.IsFurther), errors.New(importapi.IsRewound)

// importGroup stores a group's offsets, but neither lowers one nor undoes a rewind. It returns
// errFurther or errRewound if it skipped an offset for that reason.
func (c *call) importGroup(name string, topics []importapi.Offsets) (skipped error) {
	if err := c.Principal.Allow(access.Read, access.Group(name)); err != nil {
		return err
	}
	for _, in := range topics {
		t, err := c.findImported(in.Topic)
		if err != nil {
			return err
		}
		if len(in.Offsets) == 0 {
			if err := c.Groups.ExpectImport(c.Ctx, name, t); err != nil {
				return err
			}
			continue
		}
		var bookmarks []group.Bookmark
		for _, o := range in.Offsets {
			// An offset beyond the imported records would refer to a different record than at the source.
			if _, ok := t.Partition(o.Partition); !ok || o.Offset > c.importedUpTo(t, int(o.Partition)) {
				return api.BadRequest("offset %d of partition %d of topic '%s' is not imported", o.Offset, o.Partition, t.Name)
			}
			bookmarks = append(bookmarks, group.Bookmark{TopicPartition: group.TopicPartition{Partition: o.Partition}, Offset: o.Offset, Metadata: o.Metadata})
		}
		if isRewound, err := c.Groups.Import(c.Ctx, name, t, bookmarks); err != nil {
			return err
		} else if isRewound {
			skipped = errRewound
		}
		committed, _, err := c.Groups.Committed(name, t)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(bookmarks, func(b group.Bookmark) bool { return committed[b.Partition] > b.Offset }) {
			skipped = errFurther
		}
	}
	return skipped
}

// importACLs adds ACLs. It warns about principals that cannot log in, and about ACLs that exist
// only in this vhost.
func (c *call) importACLs() (any, error) {
	var acls []access.ACL
	if err := c.decodeBody(&acls); err != nil {
		return nil, err
	}
	var unknown []string
	for i := range acls {
		a := &acls[i]
		a.Vhost = c.Vhost
		if err := a.Check(); err != nil {
			return nil, err
		}
		if _, exists := c.Table.User(a.Principal); !exists && a.Principal != access.Everyone && a.Principal != access.AnonymousName {
			unknown = append(unknown, a.Principal)
		}
	}
	slices.Sort(unknown)
	unknown = slices.Compact(unknown)
	warnings := []string{}
	for _, name := range unknown {
		warnings = append(warnings, fmt.Sprintf("%q has ACLs and is no user here; Kafka does not give out passwords, so add it with `polylog user add`", name))
	}
	warnings = append(warnings, c.aclsOnlyHere(acls)...)
	if !c.Parameters.IsDryRun() {
		if err := definitions.AddACLs(c.Call, c.Table, acls); err != nil {
			return nil, err
		}
	}
	return importapi.ACLsCompared{Warnings: warnings, UnknownUsers: unknown, Refusing: c.refusingACLs(acls)}, nil
}

// refusingACLs returns the differences that can make this node refuse a client of the source.
func (c *call) refusingACLs(source []access.ACL) (refusing []access.ACL) {
	atSource, isHere := map[access.ACL]bool{}, map[access.ACL]bool{}
	for _, a := range source {
		atSource[a] = true
	}
	for _, a := range c.Table.ACLs(c.Vhost, func(access.ACL) bool { return true }) {
		isHere[a] = true
		if a.Deny && !atSource[a] {
			refusing = append(refusing, a)
		}
	}
	for _, a := range source {
		if !a.Deny && !isHere[a] {
			refusing = append(refusing, a)
		}
	}
	return refusing
}

// aclsOnlyHere names the vhost's ACLs that are not among the source's. They stay, because they may
// have been created here.
func (c *call) aclsOnlyHere(source []access.ACL) (warnings []string) {
	const namedMax = 20
	atSource := map[access.ACL]bool{}
	for _, a := range source {
		atSource[a] = true
	}
	others := c.Table.ACLs(c.Vhost, func(a access.ACL) bool { return !atSource[a] })
	for _, a := range others[:min(len(others), namedMax)] {
		verb := "allows"
		if a.Deny {
			verb = "denies"
		}
		warnings = append(warnings, fmt.Sprintf("an ACL that %s %q %v on %v %q is here and not at the source; if it was removed there, delete it here",
			verb, a.Principal, a.Operation, a.Kind, a.Name))
	}
	if more := len(others) - namedMax; more > 0 {
		warnings = append(warnings, fmt.Sprintf("%d further ACLs are here and not at the source", more))
	}
	return warnings
}
