// Package sameorder is the earlier name of package logtest.
//
// Deprecated: Use package logtest.
package sameorder

import "github.com/polylog-broker/polylog/logstore/logtest"

// Order is logtest.Order.
type Order = logtest.Order

// New calls logtest.New.
func New() *Order { return logtest.New() }
