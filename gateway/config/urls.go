package config

import (
	"errors"
	"net/url"
	"strings"

	"github.com/polylog-broker/polylog/internal/printable"
)

// urls is a list of URLs, whose passwords and tokens are never printed.
type urls struct{ words }

func (v urls) text() string {
	if v.malformed() { // a comma may have split a password
		return notShown
	}
	shown := make([]string, len(*v.to))
	for i, u := range *v.to {
		shown[i] = printable.URL(u)
	}
	return strings.Join(shown, ",")
}

func (v urls) check() error {
	switch {
	case strings.Contains(v.words.text(), notShown):
		return errPlaceholder
	case v.malformed():
		return errors.New("a URL is malformed; percent-encode the special characters of a password")
	}
	return nil
}

func (v urls) malformed() bool {
	for _, text := range *v.to {
		if !strings.Contains(text, "://") {
			text = "nats://" + text
		}
		if u, err := url.Parse(text); err != nil || u.Host == "" {
			return true
		}
	}
	return false
}
