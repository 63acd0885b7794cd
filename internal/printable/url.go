package printable

import "strings"

// Hidden is printed instead of a secret.
const Hidden = "(not shown)"

// URL hides the password or token of a URL. It does not parse the URL, because a malformed one is
// the most likely to be shown.
func URL(url string) string {
	at := strings.LastIndexByte(url, '@')
	if at < 0 {
		return url
	}
	secret := 0
	if i := strings.Index(url[:at], "://"); i >= 0 {
		secret = i + len("://")
	}
	secret += strings.IndexByte(url[secret:at], ':') + 1
	return url[:secret] + Hidden + url[at:]
}
