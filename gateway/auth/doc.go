// Package auth checks a user's password, where the user connects from, and which vhosts it may open.
//
// A check takes the same time whether or not the user exists, and however much of the password is
// right. A refusal does not say which was wrong; as in RabbitMQ, it does say if a user may connect
// only from this machine. Hashing takes at most half of the processors, however many clients try.
//
// The package has no sockets and no clock. Each front-end maps its typed errors to protocol codes.
package auth
