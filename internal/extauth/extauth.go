// Package extauth caches the answers of external authentication backends, such as an LDAP
// directory. It limits and repeats their requests, but does no network I/O itself.
//
// A failed request never changes the cache: it neither grants nor revokes anything.
//
// Service checks passwords. An Account holds the answers about one user's permissions, and package
// access combines them with the stored grants.
package extauth

import "context"

// Credentials are what a client has sent. Vhost and ClientID are empty if the protocol's login
// lacks them. The password is empty only if the name is that of a verified certificate.
type Credentials struct{ Name, Password, Vhost, ClientID string }

// User is the result of a login. Sessions, links and pairings store it as JSON.
type User struct {
	Backend string   `json:"backend"`
	Name    string   `json:"name"`            // in the backend's spelling
	Alias   string   `json:"alias,omitempty"` // the name that finds the user, if Name does not
	Roles   []string `json:"roles,omitempty"` // at the time of the login
	Tags    []string `json:"tags,omitempty"`
	// ID distinguishes a directory's account from a deleted one of the same name. It may be empty.
	ID string `json:"id,omitempty"`
	// Short is Name or the principal name, without the text that the filter adds, such as a domain.
	Short string `json:"short,omitempty"`
	// Others are further login names, such as mail addresses. Users can often edit them.
	Others []string `json:"others,omitempty"`
}

// Refusal is a backend's decision against a login or a question. Any other error is an outage.
type Refusal struct {
	Reason string
	// IsFinal means that the backend knows the name, so no other backend gets the password.
	IsFinal bool
	// IsSuspect means that a proxy or a wrong setting is the likely cause. It is also reported as a
	// failure, and revokes an allow only if it persists.
	IsSuspect bool
}

func (r *Refusal) Error() string { return r.Reason }

// Subject is the user that a question is about. The last three fields are set only for a backend
// that decides on resources.
type Subject struct{ Name, Alias, ID, Tags, Vhost, ClientID, Host string }

// Question asks for a permission, in RabbitMQ's terms. The zero value asks whether the subject is
// admitted at all.
type Question struct{ Permission, Resource, Name, Key string }

// The values of Question.Permission and Question.Resource.
const (
	Configure, Write, Read = "configure", "write", "read"
	Queue, Exchange, Topic = "queue", "exchange", "topic"
)

// Answer is a backend's decision on a Question.
type Answer struct {
	Allowed bool
	Reason  string   // of a denial; clients see it
	Roles   []string // sorted; only for the zero Question
}

// Features says which questions a backend answers.
type Features struct {
	Admission    bool // the zero Question
	Roles        bool // the answer to the zero Question has roles
	Resources    bool // vhosts, queues and exchanges
	Keys         bool // routing keys and binding keys
	Tokens       bool // passwords may be tokens
	Clients      bool // logins depend on the vhost and the client ID
	Certificates bool // it decides on the names in verified certificates
	Directory    bool // names are case-insensitive, and only a removed user is denied admission
}

// Backend is a directory or an authentication service. Its errors are logged, so they must contain
// neither a password nor a name that a client has only claimed.
type Backend interface {
	Name() string
	Features() Features
	Login(ctx context.Context, c Credentials) (User, error)
	Ask(ctx context.Context, s Subject, q Question) (Answer, error)
}
