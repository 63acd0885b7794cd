package kafka

import (
	"sync/atomic"

	"github.com/polylog-broker/polylog/logstore/timing"
)

// Stats holds a Server's statistics: counters since it was created, and current values.
type Stats struct {
	Connections      int64 // current number
	ConnectionsTotal int64
	Requests         int64
	RequestErrors    int64 // connections closed because of an invalid request
	BytesIn          int64 // size of the requests
	BytesOut         int64 // size of the responses
	ProducedBatches  int64
	ProducedRecords  int64
	ProducedBytes    int64 // size of the produced batches
	FetchedBytes     int64 // size of the produced batches
	FetchesWaited    int64 // fetches that had to wait for records
	FetchSessions    int64 // current number
	FetchEvictions   int64 // sessions that were evicted to make room
}

type stats struct {
	connections, connectionsTotal, requests, requestErrors, bytesIn, bytesOut    atomic.Int64
	producedBatches, producedRecords, producedBytes, fetchedBytes, fetchesWaited atomic.Int64

	confirmTimes timing.Histogram
}

// Stats returns the server's current statistics.
func (s *Server) Stats() Stats {
	f := &s.stats
	sessions, evicted := s.sessions.counts()
	return Stats{
		FetchSessions:    sessions,
		FetchEvictions:   evicted,
		Connections:      f.connections.Load(),
		ConnectionsTotal: f.connectionsTotal.Load(),
		Requests:         f.requests.Load(),
		RequestErrors:    f.requestErrors.Load(),
		BytesIn:          f.bytesIn.Load(),
		BytesOut:         f.bytesOut.Load(),
		ProducedBatches:  f.producedBatches.Load(),
		ProducedRecords:  f.producedRecords.Load(),
		ProducedBytes:    f.producedBytes.Load(),
		FetchedBytes:     f.fetchedBytes.Load(),
		FetchesWaited:    f.fetchesWaited.Load(),
	}
}

// ConfirmTimes returns how long messages have waited for their Produce response.
func (s *Server) ConfirmTimes() timing.Counts { return s.stats.confirmTimes.Counts() }
