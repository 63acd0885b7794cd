package message

// BlindKeys are the routing keys of a message's BCC header, as consecutive short strings. They are
// stored only to route the message's dead letter, and the router encrypts them first.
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

// AppendKey adds a key of at most 255 bytes.
func (k BlindKeys) AppendKey(key []byte) BlindKeys { return appendShort(k, key) }

// All yields the keys.
func (k BlindKeys) All(yield func([]byte) bool) {
	for r := (reader{b: k}); len(r.b) > 0; {
		if key := r.short(); r.bad || !yield(key) {
			return
		}
	}
}

// AddTo returns a property list that also has the keys as its BCC header.
func (k BlindKeys) AddTo(properties []byte) ([]byte, error) {
	var props Properties
	var b TableBuilder
	err := props.Parse(properties)
	if err != nil {
		return nil, err
	}
	for it := props.Headers.Fields(); it.Next(); {
		b.Value(string(it.Field().Name), it.Field().Value)
	}
	k.writeHeader(&b)
	if props.Headers, err = b.Table(); err != nil {
		return nil, err
	}
	props.Flags |= FlagHeaders
	return props.AppendTo(nil)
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
	for key := range k.All {
		b.Text("", string(key))
	}
	b.Close()
}
