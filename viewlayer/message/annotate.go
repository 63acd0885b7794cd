package message

import (
	"bytes"
	"cmp"
	"slices"
)

// headerOmittedAnnotations is true in a message that lacks some of its consumers' annotations.
const headerOmittedAnnotations = "x-omitted-annotations"

// describing are the headers that a delivery takes from its record and its queue.
var describing = []string{
	HeaderRecordKey, HeaderStreamOffset, HeaderPartition, HeaderTimestampMs, HeaderTombstone, HeaderAcquiredCount, HeaderDeliveryCount, HeaderOmitted,
}

// mayAnnotate reports whether a consumer may set a header of a message that it requeues.
func mayAnnotate(name []byte) bool {
	return isAnnotation(name) && string(name) != HeaderDeath && !firstDeath.has(name) && !lastDeath.has(name)
}

func (t Table) has(name []byte) bool {
	_, ok := t.Get(string(name))
	return ok
}

// Annotate returns the annotations of a requeued message: the earlier ones, which may be nil, and
// those that a consumer adds or replaces. The same names are allowed as for Death.Annotations,
// except those that describe the record. If they exceed the given size, new ones are preferred to
// earlier ones and small ones to large ones, and a marker header says that some were omitted.
func Annotate(earlier *Table, added Table, capacity int) (Table, error) {
	fields := annotationsIn(added, Table{})
	if earlier != nil {
		fields = append(fields, annotationsIn(*earlier, added)...)
	}
	var b TableBuilder
	omits := false
	for _, f := range fields {
		if string(f.Name) == headerOmittedAnnotations || f.size() > capacity {
			omits = true
			continue
		}
		capacity -= f.size()
		b.Value(string(f.Name), f.Value)
	}
	if omits {
		b.Bool(headerOmittedAnnotations, true)
	}
	return b.Table()
}

// annotationsIn returns the fields that count as annotations and are not replaced, smallest first.
func annotationsIn(t, replacing Table) (fields []Field) {
	for it := t.Fields(); it.Next(); {
		f := it.Field()
		if mayAnnotate(f.Name) && !slices.Contains(describing, string(f.Name)) && !replacing.has(bytes.TrimPrefix(f.Name, []byte(exactOf))) {
			fields = append(fields, f)
		}
	}
	slices.SortStableFunc(fields, func(a, b Field) int { return cmp.Compare(a.size(), b.size()) })
	return fields
}

func (f Field) size() int { return 1 + len(f.Name) + len(f.Value.raw) }

func (c *Converter) appendAnnotations(annotations Table) {
	for it := annotations.Fields(); it.Next(); {
		f, mark := it.Field(), len(c.out)
		c.out = append(appendShort(c.out, f.Name), f.Value.Encoded()...)
		c.keepEntry(mark, f.Name)
	}
}
