// Package auth checks who a client is: by a password, SCRAM, a token or a certificate. Package
// viewlayer/access decides on the client's rights. Start with logins.go.
//
// A check takes the same time whether or not the user exists, and however much of the password is
// right. A refusal does not say which was wrong; as in RabbitMQ, it does say if a user may connect
// only from this machine. Hashing takes at most half of the processors, however many clients try.
//
// The package has no sockets. Each front-end maps its typed errors to protocol codes.
package auth
