// Package auth authenticates clients by password, SCRAM, token or certificate. Authorization is in
// package viewlayer/access. Start with logins.go.
//
// A check's duration does not reveal whether the user exists or how much of the password matches,
// and the error does not say which was wrong. As in RabbitMQ, the error does say when a user is
// restricted to localhost. Password hashing uses at most half of the CPUs, regardless of load.
//
// External backends (external.go) have their own response times, which can reveal that they know a
// name. Each front-end maps the typed errors to protocol error codes.
package auth
