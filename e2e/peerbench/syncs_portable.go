//go:build !linux || portable

package main

import (
	"errors"
	"time"
)

// syncGate counts and delays the syncs of other processes, which only Linux allows.
type syncGate struct{}

var errNoSyncGate = errors.New("syncs can be counted and delayed only on Linux")

var openSyncGate = func() (*syncGate, error) { return nil, errNoSyncGate }

func (*syncGate) slow(time.Duration) {}

func (*syncGate) spent([]int) (cost, error) { return cost{}, errNoSyncGate }
