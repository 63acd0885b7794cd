package kafka

import (
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// FindCoordinator (10): v0 to v6.
//
// v1 adds the type of the key, v3 is flexible, v4 asks for several keys at once (KIP-699), v5 adds
// a transaction error (KIP-890), v6 share groups (KIP-932).

// These are the key types of FindCoordinator.
const (
	coordinatesGroup = 0
	coordinatesTxn   = 1
)

// findCoordinator responds with the node that coordinates a group or a transactional id. Share
// groups and unknown key types get INVALID_REQUEST. A node without a majority names no coordinator
// until it has handed its clients to the other brokers.
func (c *call) findCoordinator() {
	if !c.server.isCutOff() {
		c.conn.awaitEarlierReads()
		c.nameCoordinators()
		return
	}
	c.conn.readAfter(c.slowDown, c.nameCoordinators) // the coordinator may be dead
}

func (c *call) nameCoordinators() {
	req := c.req.(*kmsg.FindCoordinatorRequest)
	resp := req.ResponseKind().(*kmsg.FindCoordinatorResponse)
	nodes, kind := c.server.advisedLayout(c.conn.net), int8(coordinatesGroup)
	if req.Version >= 1 {
		kind = req.CoordinatorType
	}
	find := func(key string) kmsg.FindCoordinatorResponseCoordinator { return c.coordinatorOf(nodes, kind, key) }
	if req.Version < 4 {
		node := find(req.CoordinatorKey)
		resp.NodeID, resp.Host, resp.Port, resp.ErrorCode, resp.ErrorMessage = node.NodeID, node.Host, node.Port, node.ErrorCode, node.ErrorMessage
		c.respond(resp)
		return
	}
	for _, key := range req.CoordinatorKeys {
		resp.Coordinators = append(resp.Coordinators, find(key))
	}
	c.respond(resp)
}

func (c *call) coordinatorOf(nodes *layout, kind int8, key string) kmsg.FindCoordinatorResponseCoordinator {
	refuse := func(code int16, why string) kmsg.FindCoordinatorResponseCoordinator {
		return kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: -1, Port: -1, ErrorCode: code, ErrorMessage: &why}
	}
	if kind != coordinatesGroup && kind != coordinatesTxn {
		return refuse(codeInvalidRequest, "unsupported coordinator key type "+strconv.Itoa(int(kind)))
	}
	allow := c.conn.allowGroup
	if kind == coordinatesTxn {
		allow = c.conn.allowTransaction
	}
	if err := allow(access.Describe, key); err != nil {
		return refuse(code(err), *errorMessage(err))
	}
	if err := c.server.opts.Store.Available(); err != nil && nodes.has(c.server.opts.NodeID) {
		return refuse(codeCoordinatorNotAvailable, err.Error())
	}
	b := nodes.coordinator(c.conn.namespace, key)
	return kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: b.ID, Host: b.Host, Port: b.Port}
}
