package cli

import (
	"cmp"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/url"
	"strings"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/transport/certs"
)

// needsSource is the last paragraph of the usage of an import from a running broker.
const needsSource = "The source's password comes from -source-password-file, $" + config.SourcePasswordEnv + " or a prompt.\n\n" +
	needsAdministrator

type sourceFlags struct {
	user, passwordFile   string
	authority, cert, key string // file paths
}

func (s *sourceFlags) addTo(fs *flag.FlagSet) {
	fs.StringVar(&s.user, "source-user", "", "authenticate to the source as `USER`")
	fs.StringVar(&s.passwordFile, "source-password-file", "", "read the source user's password from `FILE` (- for standard input)")
	fs.StringVar(&s.authority, "source-ca", "", "trust the CAs in this PEM `FILE` for the source's TLS")
	fs.StringVar(&s.cert, "source-cert", "", "authenticate to the source with the client certificate in this PEM `FILE`")
	fs.StringVar(&s.key, "source-key", "", "the PEM `FILE` with the private key for -source-cert")
}

func (s *sourceFlags) password(env Env) (string, error) {
	password, err := env.readPassword(s.passwordFile, config.SourcePasswordEnv, "password of "+word(s.user)+" at the source")
	if errors.Is(err, errNoPassword) {
		err = fmt.Errorf("the password of %s at the source is needed: give -source-password-file, or set %s", word(s.user), config.SourcePasswordEnv)
	}
	return password, err
}

// tls returns nil unless the source's address asks for TLS.
func (s *sourceFlags) tls(secure bool, scheme string) (c *tls.Config, err error) {
	if !secure {
		if s.authority+s.cert+s.key != "" {
			err = fmt.Errorf("-source-ca, -source-cert and -source-key need an address that begins with %s", scheme)
		}
		return nil, err
	}
	c = &tls.Config{}
	if s.authority != "" {
		if c.RootCAs, err = certs.ReadAuthorities(certs.File{Setting: "-source-ca", Path: s.authority}); err != nil {
			return nil, err
		}
	}
	if s.cert == "" && s.key == "" {
		return c, nil
	}
	if s.cert == "" || s.key == "" {
		return nil, errors.New("-source-cert and -source-key must be given together")
	}
	pair, err := certs.ReadPair(certs.File{Setting: "-source-cert", Path: s.cert}, certs.File{Setting: "-source-key", Path: s.key})
	if err != nil {
		return nil, err
	}
	c.Certificates = []tls.Certificate{*pair}
	return c, nil
}

// parseSource parses a URL with the given scheme, or with its TLS variant that ends in s. The
// scheme and the port are optional. The error does not quote the text, which may contain a
// password.
func parseSource(text, scheme, port, securePort string) (*url.URL, error) {
	if !strings.Contains(text, "://") {
		text = scheme + "://" + text
	}
	u, err := url.Parse(text)
	// An @ after the host means that a password with / or # was not escaped.
	if err != nil || u.Hostname() == "" || u.Scheme != scheme && u.Scheme != scheme+"s" || strings.Contains(u.Path+u.RawQuery+u.Fragment, "@") {
		return nil, fmt.Errorf("the address must look like %s://HOST:%s or %[1]ss://HOST:%[3]s", scheme, port, securePort)
	}
	if u.Scheme != scheme {
		port = securePort
	}
	u.Host, u.RawQuery, u.Fragment = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port)), "", ""
	return u, nil
}

// login is like parseSource, for a URL that may contain a user, which is stored in s.user. It
// returns the URL without the credentials, and the password.
func (s *sourceFlags) login(env Env, text, scheme, port, securePort string) (u *url.URL, password string, err error) {
	if u, err = parseSource(text, scheme, port, securePort); err != nil {
		return nil, "", err
	}
	password, given := u.User.Password()
	if s.user, u.User = cmp.Or(s.user, u.User.Username()), nil; s.user != "" && !given {
		password, err = s.password(env)
	}
	return u, password, err
}
