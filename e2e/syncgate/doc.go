// Package syncgate counts and delays each fsync and fdatasync of the processes that this one
// starts, so that real brokers run on slow disks. It is a seccomp filter, so it treats Go, Java and
// Erlang alike and stops no other system call. It needs Linux 5.19.
//
// A process has one gate, which must be open before the brokers start. The gate stays until the
// process ends, and its delay holds for all of them, so a test that sets one must not be parallel.
package syncgate
