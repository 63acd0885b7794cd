package stream

import "errors"

// ErrIDInUse refuses a client whose SoleID another connection has.
var ErrIDInUse = errors.New("another connection has this client id")

// soleID includes the user, so that no user can lock another one out.
type soleID struct{ user, vhost, id string }

func (c *Client) soleID() soleID { return soleID{c.User, c.Vhost, c.SoleID} }

// ContestID reports whether a client of this node holds an id that a new connection requests. A
// silent client loses the id, and is closed.
func (r *Registry) ContestID(user, vhost, id string) (isKept bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.contest(soleID{user, vhost, id})
}

// contest is like ContestID, for a caller that holds the lock.
func (r *Registry) contest(id soleID) (isKept bool) {
	holder := r.byID[id]
	if holder == nil {
		return false
	}
	if !holder.IsSilent() {
		return true
	}
	delete(r.byID, id)
	holder.Close("the connection was unresponsive, and a new connection has taken over its client id")
	return false
}

// takeID reserves a client's id, or returns false if it is taken. The caller holds the lock.
func (r *Registry) takeID(c *Client) bool {
	if c.SoleID == "" {
		return true
	}
	if r.contest(c.soleID()) {
		return false
	}
	if r.byID == nil {
		r.byID = map[soleID]*Client{}
	}
	r.byID[c.soleID()] = c
	return true
}
