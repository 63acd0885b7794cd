// Package roster has the format of the stream's messages, the chunks, and decides which of them
// count.
//
// The stream may repeat, reorder and lose what a node sends. A Roster accepts each chunk of a live
// epoch once, in the order of its number, and so knows who the members are. Every node gives its
// Roster the same chunks in the same order, and gets the same verdicts and the same operations for
// its log. The package sends nothing, commits nothing, and has no clock.
//
// Start with roster.go, then read chunk.go. body.go has the form of a chunk that travels beside the
// stream.
package roster
