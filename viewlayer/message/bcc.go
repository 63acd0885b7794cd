package message

// BlindKeys are the routing keys of a message's BCC header, as consecutive short strings. They are
// stored only to route the message's dead letter, and no consumer gets them as a header.
type BlindKeys []byte

// Append adds the texts of a BCC header that are short enough for a routing key.
func (k BlindKeys) Append(header Value) BlindKeys {
	keys, _ := header.Array()
	for it := keys.Values(); it.Next(); {
		if key, ok := it.Value().Text(); ok && len(key) <= shortStringMax {
			k = appendShort(k, key)
		}
	}
	return k
}

// blindKeys reads the rest of a reserved header as one or more keys.
func (r *reader) blindKeys() BlindKeys {
	keys := r.b
	for r.short(); len(r.b) > 0 && !r.bad; {
		r.short()
	}
	return keys
}

func (k BlindKeys) writeHeader(b *TableBuilder) {
	b.OpenArray("BCC")
	for r := (reader{b: k}); len(r.b) > 0 && !r.bad; {
		b.Text("", string(r.short()))
	}
	b.Close()
}
