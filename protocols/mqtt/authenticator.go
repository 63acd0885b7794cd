package mqtt

import (
	"crypto/rand"
	"crypto/sha256"
	"net"
	"strings"

	"github.com/xdg-go/scram"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// authenticatorLogins admits clients by an Authenticator, with all permissions in their vhost.
type authenticatorLogins struct {
	users  Authenticator
	secret string // the secret from which SCRAM salts are derived
}

// accountBytesMax is the length of the longest vhost and user name, with a colon between them.
const accountBytesMax = 2*255 + 1

// split reads a user name, which may be "vhost:user" as in RabbitMQ. Both parts may contain colons,
// so it takes the first reading that names a user with access to the vhost: it tries the last colon
// as the separator, then earlier ones, and then no separator.
func (l authenticatorLogins) split(name string, _ access.Client) account {
	whole, last := account{topic.DefaultNamespace, name}, strings.LastIndexByte(name, ':')
	if last < 0 {
		return whole
	}
	for i := last; i >= 0 && len(name) <= accountBytesMax; i = strings.LastIndexByte(name[:i], ':') {
		if l.users.OpenVhost(name[i+1:], name[:i]) == nil {
			return account{name[:i], name[i+1:]}
		}
	}
	if l.users.OpenVhost(whole.user, whole.vhost) == nil {
		return whole
	}
	return account{name[:last], name[last+1:]}
}

func (l authenticatorLogins) password(name, password string, c access.Client) (access.Identity, string, error) {
	a := l.split(name, c)
	id, err := l.check(a.user, password, c)
	return id, a.vhost, err
}

func (l authenticatorLogins) check(user, password string, c access.Client) (access.Identity, error) {
	remote, _ := c.Remote.(net.Addr)
	return access.Identity{Name: user}, stream.Login(l.users, user, password, remote, c.Present)
}

func (authenticatorLogins) certificate(string, access.Client) (access.Identity, error) {
	return access.Identity{}, errCredentials
}

func (authenticatorLogins) anonymous(access.Client) access.Identity {
	return access.Identity{Name: access.AnonymousName, Anonymous: true}
}

func (authenticatorLogins) refusal(err error) error {
	return wire.Errorf(wire.BadUserNameOrPassword, "%v", err)
}

func (l authenticatorLogins) enter(id access.Identity, vhost, _ string) (*access.Principal, error) {
	if !id.Anonymous && l.users.OpenVhost(id.Name, vhost) != nil {
		return nil, wire.Errorf(wire.NotAuthorized, "user %q has no access to vhost %.255q", id.Name, vhost)
	}
	return access.Unrestricted(id.Name, vhost), nil
}

// passwordExchange is a SCRAM exchange whose keys are derived from a plain text password.
type passwordExchange struct {
	server *scram.ServerConversation
	admit  func() (access.Identity, error)
}

func (l authenticatorLogins) scram(m access.Mechanism, c access.Client, userOf func(string) string) access.Conversation {
	var user, password string
	hash := scram.HashGeneratorFcn(m.Hash())
	server, _ := hash.NewServer(func(sent string) (scram.StoredCredentials, error) {
		var known bool
		// An unknown user gets a random password, so that the exchange does not reveal which users exist.
		user = userOf(sent)
		if password, known = l.users.Password(user); !known {
			password = rand.Text()
		}
		client, err := hash.NewClient(sent, password, "")
		if err != nil {
			return scram.StoredCredentials{}, err
		}
		salt := sha256.Sum256([]byte(sent + l.secret))
		return client.GetStoredCredentialsWithError(scram.KeyFactors{Salt: string(salt[:]), Iters: access.RoundsMin})
	})
	return passwordExchange{server.NewConversation(), func() (access.Identity, error) { return l.check(user, password, c) }}
}

func (x passwordExchange) Step(message []byte) ([]byte, *access.Identity, error) {
	answer, err := x.server.Step(string(message))
	if err != nil {
		return nil, nil, access.ErrCredentials
	}
	if !x.server.Valid() {
		return []byte(answer), nil, nil
	}
	id, err := x.admit()
	return []byte(answer), &id, err
}
