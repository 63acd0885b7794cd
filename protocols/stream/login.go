package stream

import (
	"net"
	"time"
)

// PresenceWait is the timeout of a read that only checks whether the client has disconnected.
const PresenceWait = time.Millisecond

type authenticator interface {
	Login(user, password string, remote net.Addr) error
}

// patientAuthenticator may make a login wait for its turn. It then calls present, on the caller's
// goroutine, and spends no work on a client that has left.
type patientAuthenticator interface {
	LoginWhile(user, password string, remote net.Addr, present func() bool) error
}

// Login checks a password with the authenticator's LoginWhile method if it has one, and otherwise
// with its Login method.
func Login(a authenticator, user, password string, remote net.Addr, present func() bool) error {
	if patient, is := a.(patientAuthenticator); is {
		return patient.LoginWhile(user, password, remote, present)
	}
	return a.Login(user, password, remote)
}
