package message

import "strings"

// KeyFrom returns the part of a message that a value of the topic setting record.key names, or nil
// if the message has no such part. The key is valid until the converter's next call. The error is a
// *PropertiesError.
func (c *Converter) KeyFrom(source string, p *Published) ([]byte, error) {
	props := &c.properties
	if err := props.Parse(p.Properties); err != nil {
		return nil, err
	}
	property := func(flag uint16) []byte {
		if value := *props.shortString(flag); props.Has(flag) && len(value) > 0 {
			return value
		}
		return nil
	}
	switch kind, name, _ := strings.Cut(source, ":"); {
	case kind == "message-id":
		return property(FlagMessageID), nil
	case kind == "correlation-id":
		return property(FlagCorrelationID), nil
	case kind == "group-id": // as AMQP 0-9-1 represents it
		return property(FlagAppID), nil
	case kind == "json":
		return jsonKey(p.Body, name), nil
	case kind == "header" && props.Has(FlagHeaders):
		if v, ok := props.Headers.Get(name); ok {
			c.text = c.text[:0]
			key, _ := c.show(v)
			return key, nil
		}
	}
	return nil, nil
}
