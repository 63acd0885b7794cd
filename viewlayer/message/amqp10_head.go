package message

import (
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// Head10 holds the sections before the body, as an AMQP 1.0 client gets them. Absent ones are null.
type Head10 struct {
	Header, Annotations, Properties, ApplicationProperties amqptype.Value
	// Mapped means that the sections were made from the headers of another protocol.
	Mapped bool
}

// Head returns the head of the last message of FromRecord. It is valid until the next conversion.
func (c *AMQP10) Head() (h Head10) {
	start := 0
	for i, section := range [...]*amqptype.Value{&h.Header, &h.Annotations, &h.Properties, &h.ApplicationProperties} {
		if end := c.headEnds[i]; end > start {
			*section, _, _ = amqptype.Parse(c.out[start:end]) // the converter has written it
			start = end
		}
	}
	h.Mapped = !c.isKept
	return h
}

// HeadOf returns the head that a published message will have at its first delivery. It is valid
// until the next conversion. The error is a *PropertiesError.
func (c *AMQP10) HeadOf(p *Published) (Head10, error) {
	c.message = Delivered{Exchange: p.Exchange, RoutingKey: p.RoutingKey, Properties: p.Properties, Body: p.Body}
	err := c.writeHead(0, &Origin{})
	c.message, c.properties = Delivered{}, Properties{} // an idle converter must not hold on to the message
	if err != nil {
		return Head10{}, err
	}
	return c.Head(), nil
}

// writeHead sets c.out to the head of c.message, which has arrived at the time ts.
func (c *AMQP10) writeHead(ts int64, o *Origin) error {
	props := &c.properties
	*props = Properties{}
	if err := props.Parse(c.message.Properties); err != nil {
		return err
	}
	seen := headersSeen{arrival: ts}
	seen.read(props.Headers)
	c.isKept = false
	if seen.sections != nil {
		c.layout = slices.Grow(c.layout[:0], len(seen.sections))
		c.isKept = c.kept.open(seen.sections, c.layout, props, c.message.Body)
	}
	header := appendHeader(c.out[:0], props, o, &seen)
	annotations := c.appendAnnotations(header, &seen, c.isKept)
	var properties []byte
	if c.isKept {
		properties = appendSection(annotations, c.kept.properties)
		c.out = appendSection(properties, c.kept.ApplicationProperties)
	} else {
		properties = c.appendProperties(annotations, &seen)
		c.out = appendApplicationProperties(properties, props.Headers)
	}
	c.headEnds = [...]int{len(header), len(annotations), len(properties), len(c.out)}
	return nil
}
