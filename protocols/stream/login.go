package stream

import (
	"net"
	"time"
)

// PresenceWait is how long a read may wait that only finds out whether the client has disconnected.
const PresenceWait = time.Millisecond

// authenticator checks passwords.
type authenticator interface {
	Login(user, password string, remote net.Addr) error
}

// patientAuthenticator may make a login wait for its turn. It then calls present, on the caller's
// goroutine, and spends no work on a client that has left.
type patientAuthenticator interface {
	LoginWhile(user, password string, remote net.Addr, present func() bool) error
}

// Login checks a password with a's method LoginWhile if it has one, and else with Login.
func Login(a authenticator, user, password string, remote net.Addr, present func() bool) error {
	if patient, is := a.(patientAuthenticator); is {
		return patient.LoginWhile(user, password, remote, present)
	}
	return a.Login(user, password, remote)
}
