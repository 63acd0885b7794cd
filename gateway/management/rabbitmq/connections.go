package rabbitmq

import (
	"cmp"
	"errors"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/web/api"
)

// reasonMax limits the length of the reason with which an operator closes a connection.
const reasonMax = 200

// clientFilter returns the filter for the clients that the path names. A caller without the given
// tag is limited to its own.
func (c *call) clientFilter(tag string) stats.ClientFilter {
	f := stats.ClientFilter{Connection: c.Path["connection"], User: c.Path["user"], Vhost: c.Vhost, Queue: c.Path["queue"]}
	if !c.Table.HasTag(c.Caller.Identity, tag) {
		f.Caller = &c.Caller.Identity
	}
	return f
}

// listOfNodes returns the handler for a list that is collected from all nodes.
func listOfNodes(kind string) func(*call) (any, error) {
	return func(c *call) (any, error) {
		if user := c.Path["user"]; user != "" && user != c.By() {
			if err := c.Table.AllowTag(c.Caller.Identity, monitor); err != nil {
				return nil, err
			}
		}
		return c.Gather(stats.ListQuestion{Kind: kind, Of: c.clientFilter(monitor), Query: c.Query})
	}
}

func (c *call) getConnection() (any, error) {
	return c.GatherOne(stats.ConnectionList, c.clientFilter(monitor))
}

func (c *call) listChannelsOfConnection() (any, error) {
	if _, err := c.getConnection(); err != nil {
		return nil, err
	}
	return listOfNodes(stats.ChannelList)(c)
}

// getChannel returns a channel, whose name has the form "CONNECTION (NUMBER)".
func (c *call) getChannel() (any, error) {
	name, isClosed := strings.CutSuffix(c.Path["channel"], ")")
	i := strings.LastIndex(name, " (")
	if !isClosed || i <= 0 {
		return nil, api.ErrNotFound
	}
	f := c.clientFilter(monitor)
	f.Connection = name[:i]
	if f.Channel, _ = strconv.Atoi(name[i+2:]); f.Channel <= 0 {
		return nil, api.ErrNotFound
	}
	return c.GatherOne(stats.ChannelList, f)
}

func (c *call) consumersOfQueue() ([]any, error) {
	s, err := c.Gather(stats.ListQuestion{Kind: stats.ConsumerList, Of: c.clientFilter(monitor)})
	if err != nil {
		return nil, err
	}
	return s.Values(s.Rows)
}

// closeClients closes the connections that the path names. The error reports a node that did not
// respond.
func (c *call) closeClients() (closed int, err error) {
	reason := cmp.Or(c.Request.Header.Get("X-Reason"), "Closed via management plugin")
	q := stats.CloseQuestion{Of: c.clientFilter(admin), Reason: strings.ToValidUTF8(reason[:min(len(reason), reasonMax)], "")}
	for _, r := range c.Ask(stats.Question{Close: &q}) {
		closed += r.Closed
		if !errors.Is(r.Err, stats.ErrNotRunning) {
			err = cmp.Or(err, r.Err)
		}
	}
	if closed > 0 {
		c.Log.Infof("%q closed %d connections of %q: %q", c.By(), closed, cmp.Or(q.Of.Connection, q.Of.User), q.Reason)
	}
	return closed, err
}

func (c *call) closeConnection() (any, error) {
	if _, err := c.getConnection(); err != nil {
		return nil, err
	}
	if closed, err := c.closeClients(); closed == 0 { // the connection has just ended, or belongs to another user
		return api.NoContent, cmp.Or(c.Table.AllowTag(c.Caller.Identity, admin), err)
	}
	return api.NoContent, nil
}

func (c *call) closeConnectionsOfUser() (any, error) {
	if c.Path["user"] != c.By() {
		if err := c.Table.AllowTag(c.Caller.Identity, admin); err != nil {
			return nil, err
		}
	}
	_, err := c.closeClients()
	return api.NoContent, err
}
