package amqp10

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

const (
	// frameMaxBeforeOpen is enough for a token of 64 KiB.
	frameMaxBeforeOpen = 72 << 10
	// nameShown is how many bytes of a client-chosen name are logged.
	nameShown = 100

	vhostPrefix  = "vhost:"
	defaultVhost = "/"

	// Clients choose their behaviour by product and version (docs/internals/amqp.md).
	dialectProduct = "RabbitMQ"
	dialectVersion = "4.2.0"
)

// capabilities are offered to every client.
var capabilities = []string{"ANONYMOUS-RELAY", "LINK_PAIR_V1_0", "DELAYED_DELIVERY", "SHARED-SUBS"}

// errRefused means that the client was refused before there was a connection to close.
var errRefused = errors.New("the client was refused")

// handshake runs the connection from its first byte to the response to open.
func (c *connection) handshake() error {
	c.sock.SetReadDeadline(time.Now().Add(c.srv.limits.HandshakeTimeout)) // the read fails too
	if err := c.negotiate(); err != nil {
		return err
	}
	c.out.Write([]byte(wire.HeaderAMQP))
	open, err := await[*wire.Open](c, wire.FrameAMQP, "open")
	if err == nil {
		err = c.admit(open)
	}
	if err != nil && !errtype.Is[*wire.Error](err) {
		return err
	}
	c.write(c.answerOpen(err != nil)) // a close must follow an open
	if c.opened = err == nil; c.opened {
		c.inMax = uint32(c.srv.limits.FrameMax)
		c.pulse = c.startPulse(time.Duration(open.IdleTimeout) * time.Millisecond)
	}
	return err
}

// negotiate reads the protocol headers, with the login between them.
func (c *connection) negotiate() error {
	header, err := c.in.Take(len(wire.HeaderSASL))
	if err != nil {
		return err
	}
	if string(header) == wire.HeaderAMQP {
		if err := c.loginAsGuest(); err == nil {
			return nil
		}
		c.srv.counts.loginsRefused.Add(1)
		c.out.Write([]byte(wire.HeaderSASL))
		return errLogged
	}
	c.out.Write([]byte(wire.HeaderSASL))
	if string(header) != wire.HeaderSASL {
		return fmt.Errorf("%w: its protocol header is %q", errRefused, header)
	}
	if err := c.login(); errtype.Is[*wire.Error](err) {
		return fmt.Errorf("%w: %v", errRefused, err)
	} else if err != nil {
		return err
	}
	if header, err = c.in.Take(len(wire.HeaderAMQP)); err != nil || string(header) == wire.HeaderAMQP {
		return err
	}
	c.out.Write([]byte(wire.HeaderAMQP))
	return fmt.Errorf("%w: its protocol header after the login is %q", errRefused, header)
}

// await reads the performative that must come next.
func await[P wire.Performative](c *connection, typ uint8, name string) (p P, err error) {
	f, err := c.nextFrame(typ)
	if err != nil {
		return p, err
	}
	p, ok := f.performative.(P)
	if !ok {
		return p, raise(wire.IllegalState, "unexpected frame; expected %s", name)
	}
	return p, nil
}

// isBareProton reports whether an open has the defaults of Proton's C library, and names no
// product. RabbitMQ's Python client sends such an open. It responds to every close by reconnecting
// forever, and raises an error only if the socket is closed, which is how RabbitMQ refuses a vhost.
func isBareProton(open *wire.Open) bool {
	return open.Properties.Len() == 0 && open.MaxFrameSize == 32<<10 && open.ChannelMax == 1<<15-1
}

// admit negotiates the limits, and authorizes the client for its vhost. A *wire.Error is sent to
// the client.
func (c *connection) admit(open *wire.Open) error {
	limits := &c.srv.limits
	if open.MaxFrameSize < wire.MinMaxFrameSize {
		return raise(wire.InvalidField, "max-frame-size is %d, but must be at least %d", open.MaxFrameSize, wire.MinMaxFrameSize)
	}
	c.frameMax = int(min(open.MaxFrameSize, uint32(limits.FrameMax)))
	c.channelMax = min(open.ChannelMax, uint16(limits.ChannelMax-1))
	about := c.describeClient(open)
	if about.Name != "" {
		c.Name += fmt.Sprintf(" (%.*q)", nameShown, about.Name)
	}
	c.Listed.SetAbout(about)
	c.sender = message.Sender{Connection: c.owner, Client: open.ContainerID}
	if len(open.ContainerID) > nameMax { // each delayed message stores the container id
		c.sender.Client = fmt.Sprintf("%x", sha256.Sum256([]byte(open.ContainerID)))
	}
	product, _ := open.Properties.Get("product").Text()
	c.isQpidJMS = string(product) == "QpidJMS"
	c.isJMS = c.isQpidJMS || strings.Contains(strings.ToUpper(string(product)), "NMS")

	c.vhost = defaultVhost
	if name, ok := strings.CutPrefix(open.Hostname, vhostPrefix); ok {
		c.vhost = name
	}
	if err := c.enter(c.identity); err != nil {
		c.srv.counts.loginsRefused.Add(1)
		if errors.Is(err, access.ErrUndecided) {
			return raise(wire.InternalError, "%v", err)
		}
		if isBareProton(open) {
			return errLogged
		}
		return raise(wire.UnauthorizedAccess, "%v", err)
	}
	c.Meter = c.srv.o.Quotas.Meter(c.identity.Name).WithAliases(c.Rights())
	c.claimID(open)
	if err := c.register(); errors.Is(err, stream.ErrIDInUse) {
		return c.errIDInUse()
	} else if err != nil {
		return raise(wire.ResourceLimitExceeded, "%v", err)
	}
	return nil
}

func (c *connection) describeClient(open *wire.Open) stream.About {
	name, _ := open.Properties.Get("connection_name").Text()
	about := stream.About{
		Name: cmp.Or(string(name), open.ContainerID), Container: open.ContainerID, Heartbeat: c.srv.limits.Heartbeat,
		ChannelMax: int32(c.channelMax), FrameMax: int32(c.frameMax),
	}
	var b message.TableBuilder
	for key, value := range open.Properties.Entries() {
		k, _ := key.Text()
		if v, ok := value.Text(); ok {
			b.Text(string(k), string(v))
		}
	}
	if t, err := b.Table(); err == nil { // this fails for a name that is too long to show
		about.Properties = t.Bytes()
	}
	return about
}

// answerOpen returns the broker's open. A refusal says that a close follows, as Qpid JMS expects.
// The last properties are left out if the client's frames are too small for them.
func (c *connection) answerOpen(refuses bool) *wire.Open {
	o, limits := &c.srv.o, &c.srv.limits
	open := &wire.Open{
		ContainerID: o.Node, MaxFrameSize: uint32(limits.FrameMax), ChannelMax: c.channelMax,
		IdleTimeout: uint32(c.idleTimeout().Milliseconds()), Offered: capabilities,
	}
	if c.Listed.SoleID != "" {
		open.Offered = slices.Concat(capabilities, []string{capabilitySole})
	}
	properties := [][2]string{
		{"product", dialectProduct}, {"version", dialectVersion}, {"node", o.Node}, {"cluster_name", o.Node},
		{"polylog_version", o.Version}, {"platform", "Polylog " + o.Version + " on " + runtime.Version()},
	}
	for ; ; properties = properties[:len(properties)-1] {
		b, mark := amqptype.Begin(nil)
		for _, p := range properties {
			b = amqptype.AppendString(amqptype.AppendSymbol(b, p[0]), p[1])
		}
		if refuses {
			b = amqptype.AppendBool(amqptype.AppendSymbol(b, "amqp:connection-establishment-failed"), true)
		}
		open.Properties = amqptype.MustParse(amqptype.EndMap(b, mark))
		if c.fits(open) || len(properties) == 0 {
			return open
		}
	}
}
