package cli

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/config/oldimage"
	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/internal/textfile"
)

const needsLogin = `Connects to a running node over HTTP and authenticates as -user or $` + config.ClientUserEnv + ` (default guest).
The password comes from -password-file, $` + config.ClientPasswordEnv + ` or a prompt.
To authenticate with a token, set $` + config.ClientTokenEnv + `.`

// login is the identity under which a command calls the API.
type login struct {
	user, password, file string
	isDefault            bool // no user was specified
	isToken              bool // nodeClient.secret is a token
}

func (l *login) addTo(fs *flag.FlagSet) {
	fs.StringVar(&l.user, "user", "", "authenticate as `USER` (default $"+config.ClientUserEnv+", or guest)")
	fs.StringVar(&l.file, "password-file", "", "read the password from `FILE` (- for standard input)")
}

// logIn chooses among a named user, a token, the secret and the default user, in this order.
func (c *nodeClient) logIn(env Env) (err error) {
	l := &c.login
	if l.user = cmp.Or(l.user, os.Getenv(config.ClientUserEnv)); l.user == "" {
		l.isToken = os.Getenv(config.ClientTokenEnv) != ""
		if c.secret = cmp.Or(os.Getenv(config.ClientTokenEnv), c.secret); c.secret != "" && l.file == "" {
			return nil
		}
		user, password := imageLogin()
		l.user = cmp.Or(user, config.GuestUser)
		l.isDefault = l.user == config.GuestUser
		if l.file == "" {
			l.password = cmp.Or(os.Getenv(config.ClientPasswordEnv), password, config.GuestUser)
			return nil
		}
	}
	if strings.Contains(l.user, ":") {
		return errors.New("a user whose name has a colon cannot log in by HTTP")
	}
	l.password, err = env.readPassword(l.file, config.ClientPasswordEnv, "password of "+word(l.user))
	if errors.Is(err, errNoPassword) {
		err = fmt.Errorf("the password of %s is needed: give -password-file, or set %s", word(l.user), config.ClientPasswordEnv)
	}
	return err
}

func (env Env) stdin() io.Reader {
	if env.Stdin == nil {
		return os.Stdin
	}
	return env.Stdin
}

// readText returns a file, or standard input for "-", as UTF-8.
func (env Env) readText(file string, limit int) ([]byte, error) {
	var text []byte
	err := importer.Abandonable(env.interrupted, func() (err error) { // opening a named pipe blocks too
		from := env.stdin()
		if file != "-" {
			f, err := os.Open(file)
			if err != nil {
				return err
			}
			defer f.Close() // it was only read
			from = f
		}
		text, err = io.ReadAll(io.LimitReader(from, int64(limit)+1))
		return err
	})
	if err != nil {
		return nil, err
	}
	if len(text) > limit {
		err = fmt.Errorf("it has more than %s", config.FormatSize(int64(limit)))
	} else if text, err = textfile.Decode(text); err == nil {
		return text, nil
	}
	if file == "-" {
		file = "standard input"
	}
	return nil, fmt.Errorf("%s: %w", file, err)
}

var errNoPassword = errors.New("no password was given")

// readPassword reads a password from the file, or else from the environment variable, or else from
// the terminal.
func (env Env) readPassword(file, variable, prompt string) (string, error) {
	const fileMax = 64 << 10
	if password := os.Getenv(variable); file == "" && password != "" {
		return password, nil
	}
	var text []byte
	var err error
	if f, ok := env.stdin().(*os.File); ok && (file == "" || file == "-") && term.IsTerminal(int(f.Fd())) {
		text, err = env.askTerminal(int(f.Fd()), prompt)
	} else if file != "" {
		text, err = env.readText(file, fileMax)
	}
	password := strings.TrimRight(string(text), "\r\n")
	switch {
	case err != nil:
		return "", err
	case password == "":
		return "", errNoPassword
	case strings.ContainsAny(password, "\r\n"):
		return "", errors.New("the password must be a single line")
	}
	return password, nil
}

// askTerminal reads a line without echoing it. Ctrl-C arrives as a key, so the terminal's state is
// always restored.
func (env Env) askTerminal(fd int, prompt string) ([]byte, error) {
	state, err := term.MakeRaw(fd)
	if err != nil {
		return nil, err
	}
	defer term.Restore(fd, state) // an error cannot be handled here
	line, err := term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{env.stdin(), env.Stderr}, "").ReadPassword(prompt + ": ")
	if errors.Is(err, io.EOF) {
		return nil, errors.New("no password was typed")
	}
	return []byte(line), err
}

// imageLogin returns the user that a broker in the image takes from RabbitMQ's settings.
func imageLogin() (user, password string) {
	if os.Getenv(config.EnvPrefix+"CONTAINER_GUESS") == "" || os.Getenv(config.EnvPrefix+"USERS") != "" {
		return os.Getenv(config.DefaultUserEnv), os.Getenv(config.DefaultPasswordEnv)
	}
	name, secret, _ := oldimage.New(os.Environ(), "/").ReadRabbitMQ().Login() // the broker reports the error
	return name.Value, secret.Value
}
