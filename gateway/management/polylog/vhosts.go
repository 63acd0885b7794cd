package polylog

import "github.com/polylog-broker/polylog/gateway/web/api"

func (c *call) listUnservedVhosts() (any, error) {
	names, err := c.UnservedVhosts()
	return api.OrEmpty(names), err
}
