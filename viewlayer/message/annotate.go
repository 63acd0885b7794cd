package message

import "slices"

// describing are the headers that a delivery takes from its record and its queue.
var describing = []string{
	HeaderRecordKey, HeaderStreamOffset, HeaderPartition, HeaderTimestampMs, HeaderTombstone, HeaderAcquiredCount, HeaderDeliveryCount, HeaderOmitted,
}

// mayAnnotate reports whether a consumer may set a header of a message that it gives back.
func mayAnnotate(name []byte) bool {
	return isAnnotation(name) && string(name) != HeaderDeath && !firstDeath.has(name) && !lastDeath.has(name)
}

func (t Table) has(name []byte) bool {
	_, ok := t.Get(string(name))
	return ok
}

// Annotate returns the annotations of a requeued message: the earlier ones, which may be nil, and
// those that a consumer adds or replaces. The same names count as for Death.Annotations, apart from
// those that describe the record.
func Annotate(earlier *Table, added Table) (Table, error) {
	var b TableBuilder
	if earlier != nil {
		for it := earlier.Fields(); it.Next(); {
			if f := it.Field(); !added.has(f.Name) {
				b.Value(string(f.Name), f.Value)
			}
		}
	}
	for it := added.Fields(); it.Next(); {
		if f := it.Field(); mayAnnotate(f.Name) && !slices.Contains(describing, string(f.Name)) {
			b.Value(string(f.Name), f.Value)
		}
	}
	return b.Table()
}

// appendAnnotations adds entries to the headers table.
func (c *Converter) appendAnnotations(annotations Table) {
	for it := annotations.Fields(); it.Next(); {
		f, mark := it.Field(), len(c.out)
		c.out = append(appendShort(c.out, f.Name), f.Value.Encoded()...)
		c.keepEntry(mark, f.Name)
	}
}
