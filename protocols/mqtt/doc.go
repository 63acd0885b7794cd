// Package mqtt serves MQTT 3.1, 3.1.1 and 5. It turns packets into calls of package session, which
// holds every rule about messages.
//
// A connection has one goroutine, which reads. It stores all publishes of one read in one
// transaction, and acknowledges them when that is durable. A second goroutine runs only while there
// is something to write, so an idle client costs little.
//
// It promises that no input harms another connection, and that a client of version 5 is told a
// reason code before the server closes its connection.
//
// Start with connection.go. There is one file for each family of packets, and errors.go maps errors
// to reason codes. Package wire is the codec.
package mqtt
