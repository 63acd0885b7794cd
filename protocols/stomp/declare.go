package stomp

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/binary"
	"strconv"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/protocols/stomp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// subscriptionPrefix begins the name of a subscription's own queue.
const subscriptionPrefix = "stomp-subscription-"

// queueArguments lists the headers that RabbitMQ turns into queue arguments, and whether each is a
// number. Adding another would make a declaration differ from an imported queue.
var queueArguments = map[string]bool{
	"x-message-ttl": true, "x-expires": true, "x-max-length": true, "x-max-length-bytes": true, "x-max-priority": true,
	"x-stream-max-segment-size-bytes": true, "x-stream-filter-size-bytes": true,
	"x-dead-letter-exchange": false, "x-dead-letter-routing-key": false, "x-queue-type": false, "x-max-age": false,
}

// declarationOf returns the queue that a frame asks for, with RabbitMQ's defaults. The queue of a
// subscription to an exchange has no name yet.
func declarationOf(f *wire.Frame, to destination) (d queue.Declaration, err error) {
	flag := func(name string, otherwise bool) bool { return flagOf(f, name, otherwise) }
	d.Durable = to.prefix == queuePrefix
	if f.Command != wire.Send { // in a SEND, this header describes the message
		d.Durable = flag("persistent", d.Durable)
	}
	d.Durable = flag("durable", d.Durable)
	if to.prefix == queuePrefix {
		d.Name, d.AutoDelete, d.Exclusive = to.key, flag("auto-delete", !d.Durable), flag("exclusive", !d.Durable)
	} else {
		d.AutoDelete, d.Exclusive = flag("auto-delete", true), flag("exclusive", to.prefix == exchangePrefix)
	}
	var b message.TableBuilder
	for _, h := range f.Headers {
		switch isNumber, known := queueArguments[string(h.Name)]; {
		case isNumber:
			n, err := strconv.ParseInt(string(bytes.TrimSpace(h.Value)), 10, 64)
			if err != nil {
				return d, refuse(invalidHeader, "'%s' is %.40q, but must be a whole number", h.Name, h.Value)
			}
			b.Int64(string(h.Name), n)
		case known:
			b.Text(string(h.Name), string(h.Value))
		}
	}
	d.Arguments, err = b.Table()
	return d, err
}

// redeclarationOf returns how to declare the queue of a SEND if it is gone by the commit.
func redeclarationOf(f *wire.Frame, to destination) queue.Declaration {
	d, err := declarationOf(f, to)
	if err != nil { // the queue exists, so these headers were never validated
		return queue.Declaration{Name: to.key, Durable: true}
	}
	return d
}

func isSameDeclaration(a, b *queue.Declaration) bool {
	return a.Name == b.Name && a.Durable == b.Durable && a.AutoDelete == b.AutoDelete && a.Exclusive == b.Exclusive &&
		bytes.Equal(a.Arguments.Bytes(), b.Arguments.Bytes())
}

// declare declares a queue in the connection's vhost, if the client has the permission.
func (c *connection) declare(d queue.Declaration) error {
	c.hasOwn = c.hasOwn || d.Exclusive
	return c.declareWithin(c.Waits, d)
}

// declareWithin is like declare, but may be called from any goroutine. The reader must already have
// set hasOwn.
func (c *connection) declareWithin(ctx context.Context, d queue.Declaration) error {
	d.Namespace, d.Owner = c.vhost, c.owner()
	if err := c.s.o.Queues.AllowDeclare(c.Rights(), &d); err != nil {
		return err
	}
	_, err := c.s.o.Queues.Declare(ctx, d)
	return err
}

// isDurable reports whether a SUBSCRIBE or UNSUBSCRIBE is about a durable subscription.
func isDurable(f *wire.Frame) bool {
	return flagOf(f, "durable", flagOf(f, "persistent", false))
}

// durableName returns the queue of a durable subscription. It is RabbitMQ's name, so that a client
// finds the backlog that was imported for it.
func (c *connection) durableName(key, id string) (string, error) {
	if err := c.s.o.Router.CatchUp(c.Waits); err != nil {
		return "", err
	}
	released, newer := durableNames(key, id)
	exists := func(name string) bool {
		_, err := c.s.o.Queues.Find(c.vhost, name, c.owner())
		return !errtype.Is[*topic.UnknownError](err)
	}
	if !exists(released) && exists(newer) {
		return newer, nil
	}
	return released, nil
}

// durableNames hashes the pair of key and id in Erlang's external term format. RabbitMQ 4.2 and
// earlier hold the two as strings, and its development branch as binaries.
func durableNames(key, id string) (ofStrings, ofBinaries string) {
	const version, smallTuple, emptyList, stringTag, binaryTag = 131, 104, 106, 107, 109
	strs, bins := []byte{version, smallTuple, 2}, []byte{version, smallTuple, 2}
	for _, part := range []string{key, id} {
		if part == "" {
			strs = append(strs, emptyList)
		} else {
			strs = append(binary.BigEndian.AppendUint16(append(strs, stringTag), uint16(len(part))), part...)
		}
		bins = append(binary.BigEndian.AppendUint32(append(bins, binaryTag), uint32(len(part))), part...)
	}
	name := func(term []byte) string {
		sum := md5.Sum(term)
		return subscriptionPrefix + base64.RawURLEncoding.EncodeToString(sum[:])
	}
	return name(strs), name(bins)
}
