package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// DescribeCluster (60): v0 to v2. v1 can ask for controllers (KIP-919), v2 for fenced brokers.

// These are the kinds of nodes that a client can ask for.
const (
	endpointBrokers     = 1
	endpointControllers = 2
)

// describeCluster answers with the live nodes, as Metadata does.
func (c *call) describeCluster() {
	req := c.req.(*kmsg.DescribeClusterRequest)
	resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
	switch req.EndpointType {
	case endpointBrokers:
		nodes := c.server.advisedLayout(c.conn.net)
		for _, b := range nodes.brokers {
			resp.Brokers = append(resp.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: b.ID, Host: b.Host, Port: b.Port, Rack: textOrNull(b.Rack)})
		}
		resp.ClusterID, resp.ControllerID = c.server.opts.ClusterID, nodes.ids[0]
		if req.IncludeClusterAuthorizedOperations {
			resp.ClusterAuthorizedOperations = c.conn.clusterOperations()
		}
	case endpointControllers:
		resp.ErrorCode, resp.ErrorMessage = codeMismatchedEndpointType, textOrNull("this is a broker; there are no separate controllers")
	default:
		resp.ErrorCode = codeUnsupportedEndpointType
	}
	c.respond(resp)
}
