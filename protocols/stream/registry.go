package stream

import (
	"slices"
	"sync"
	"time"
)

// Registry holds the authenticated clients of all of a node's front-ends. The zero value is empty,
// and it is safe for concurrent use. A nil registry admits every client and holds none.
type Registry struct {
	// Admit may refuse a new connection or channel, with an error that is sent to the client. here
	// includes the new one. Admit may block. It must be set before the first client connects, and may
	// be nil.
	Admit func(c *Client, isChannel bool, here Counts) error

	mu      sync.Mutex
	clients []*Client
	byUser  map[string]usage
	byVhost map[string]usage
	byID    map[soleID]*Client
	churn   Churn
}

type usage struct{ connections, channels int }

// Counts holds the numbers that the limits of a user and of a vhost apply to.
type Counts struct{ VhostConnections, UserConnections, UserChannels int }

// Churn counts the connections and channels since the start.
type Churn struct{ ConnectionsOpened, ConnectionsClosed, ChannelsOpened, ChannelsClosed int64 }

// Add registers a client. It fails with ErrIDInUse if another client has its SoleID, or if Admit
// refuses it.
func (r *Registry) Add(c *Client) error {
	if r == nil {
		return nil
	}
	c.Since = time.Now().UnixMilli()
	r.mu.Lock()
	if !r.takeID(c) {
		r.mu.Unlock()
		return ErrIDInUse
	}
	r.clients = append(r.clients, c)
	c.place = len(r.clients)
	r.churn.ConnectionsOpened++
	here := r.count(c, 1, 0)
	r.mu.Unlock()
	err := r.admit(c, false, here)
	if err != nil {
		r.Remove(c)
	}
	return err
}

func (r *Registry) admit(c *Client, isChannel bool, here Counts) error {
	if r.Admit == nil {
		return nil
	}
	return r.Admit(c, isChannel, here)
}

// Remove unregisters a client and its channels, if it is registered.
func (r *Registry) Remove(c *Client) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.place == 0 {
		return
	}
	if r.byID[c.soleID()] == c {
		delete(r.byID, c.soleID())
	}
	end := len(r.clients) - 1
	last := r.clients[end]
	r.clients[c.place-1], last.place = last, c.place
	r.clients, c.place = slices.Delete(r.clients, end, end+1), 0
	r.churn.ConnectionsClosed++
	r.churn.ChannelsClosed += int64(c.ChannelCount())
	r.count(c, -1, -c.ChannelCount())
}

// OpenChannel counts a new channel of a client, unless Admit refuses it.
func (r *Registry) OpenChannel(c *Client) error {
	here, isIn := r.countChannel(c, 1)
	if !isIn {
		return nil
	}
	err := r.admit(c, true, here)
	if err != nil {
		r.CloseChannel(c)
	}
	return err
}

// CloseChannel undoes OpenChannel.
func (r *Registry) CloseChannel(c *Client) { r.countChannel(c, -1) }

func (r *Registry) countChannel(c *Client, delta int) (here Counts, isIn bool) {
	if r == nil {
		return here, false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case c.place == 0:
		return here, false
	case delta > 0:
		r.churn.ChannelsOpened++
	default:
		r.churn.ChannelsClosed++
	}
	return r.count(c, 0, delta), true
}

// count changes the counts of a client, its user and its vhost. The caller holds the lock.
func (r *Registry) count(c *Client, connections, channels int) Counts {
	if r.byUser == nil {
		r.byUser, r.byVhost = map[string]usage{}, map[string]usage{}
	}
	change := func(m map[string]usage, name string) {
		if u := m[name]; u.connections+connections == 0 {
			delete(m, name)
		} else {
			m[name] = usage{u.connections + connections, u.channels + channels}
		}
	}
	change(r.byUser, c.User)
	change(r.byVhost, c.Vhost)
	c.channels.Add(int32(channels))
	return r.counts(c.User, c.Vhost)
}

func (r *Registry) counts(user, vhost string) Counts {
	u := r.byUser[user]
	return Counts{r.byVhost[vhost].connections, u.connections, u.channels}
}

// Counts returns what a user and a vhost have open on this node.
func (r *Registry) Counts(user, vhost string) Counts {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.counts(user, vhost)
}

// Clients returns the clients in no particular order.
func (r *Registry) Clients() []*Client {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.clients)
}

// Churn returns the counts since the start.
func (r *Registry) Churn() Churn {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.churn
}
