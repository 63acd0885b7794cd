package kafka

import (
	"context"
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// ListTransactions (66): v0 to v2.
//
// v1 filters by how long a transaction has been open (KIP-994), v2 by a pattern for the id.

// patternMax bounds the pattern, because matching takes time in proportion to its length.
const patternMax = 1 << 10

// listTransactions answers with the transactional ids for which this node is named as the
// coordinator. Clients ask every node and join the lists.
func (c *call) listTransactions() {
	req := c.req.(*kmsg.ListTransactionsRequest)
	resp := req.ResponseKind().(*kmsg.ListTransactionsResponse)
	c.conn.work.Go(func() {
		err := c.withCoordinator(func(ctx context.Context, tc *transaction.Coordinator) error {
			isWanted, err := c.transactionFilter(req, resp)
			if err == nil {
				err = c.server.catchUp(ctx)
			}
			if err != nil || !c.startSearch() {
				return err
			}
			defer func() { <-c.server.searching }()
			nodes := c.server.layout(c.conn.net)
			tc.Each(c.conn.namespace, func(s transaction.Status) {
				isMine := nodes.coordinator(c.conn.namespace, s.ID).ID == c.server.opts.NodeID
				if isMine && isWanted(s) && c.conn.principal().May(access.Describe, access.TransactionalID(s.ID)) {
					resp.TransactionStates = append(resp.TransactionStates, kmsg.ListTransactionsResponseTransactionState{
						TransactionalID: s.ID, ProducerID: s.ProducerID, TransactionState: s.State,
					})
				}
			})
			return nil
		})
		resp.ErrorCode = c.code(err)
		c.respond(resp)
	})
}

// transactionFilter returns the request's filter, and lists its unknown states in the response.
func (c *call) transactionFilter(req *kmsg.ListTransactionsRequest, resp *kmsg.ListTransactionsResponse) (func(transaction.Status) bool, error) {
	states := map[string]bool{}
	for _, s := range req.StateFilters {
		if !states[s] && !slices.Contains(transaction.States, s) {
			resp.UnknownStateFilters = append(resp.UnknownStateFilters, s)
		}
		states[s] = true
	}
	var pattern *regexp.Regexp
	if p := text(req.TransactionalIDPattern); len(p) > patternMax {
		return nil, &unfulfilledError{codeInvalidRegularExpression, "the pattern is too long"}
	} else if p != "" {
		var err error
		if pattern, err = access.CompileFilter("^(?:" + p + ")$"); err != nil {
			return nil, &unfulfilledError{codeInvalidRegularExpression, err.Error()}
		}
	}
	slices.Sort(req.ProducerIDFilters)
	now := c.server.opts.Now().UnixMilli()
	return func(s transaction.Status) bool {
		_, named := slices.BinarySearch(req.ProducerIDFilters, s.ProducerID)
		return (len(states) == 0 || states[s.State]) && (len(req.ProducerIDFilters) == 0 || named) &&
			(req.DurationFilterMillis < 0 || s.Started >= 0 && now-s.Started > req.DurationFilterMillis) &&
			(pattern == nil || pattern.MatchString(s.ID))
	}, nil
}
