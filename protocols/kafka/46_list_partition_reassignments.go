package kafka

// ListPartitionReassignments (46): v0.

// listPartitionReassignments answers that no partition is being moved: every node has all of them.
func (c *call) listPartitionReassignments() { c.respond(c.req.ResponseKind()) }
