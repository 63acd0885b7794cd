package config

import (
	"net/netip"
	"net/url"
	"regexp"
	"strings"

	"github.com/polylog-broker/polylog/logstore/bucket"
)

// The values of tier.credentials.
const (
	KeyCredentials      = "keys"
	InstanceCredentials = "instance"
)

var bucketName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{1,61}[A-Za-z0-9]$`)

// S3 returns the parts of a URL s3://BUCKET/PREFIX. ok is false for a directory.
func (t Tier) S3() (name, prefix string, ok bool) {
	rest, ok := strings.CutPrefix(t.URL, "s3://")
	name, prefix, _ = strings.Cut(rest, "/")
	return name, strings.TrimSuffix(prefix, "/"), ok
}

// checkS3 checks the settings of an S3 bucket. Its errors quote no value, because other programs
// accept access keys as part of a URL.
func (l *loader) checkS3() {
	c, t := l.c, l.c.Tier
	name, prefix, isS3 := t.S3()
	if endpoint, err := url.Parse(t.Endpoint); t.Endpoint != "" && (err != nil || !isServer(endpoint)) {
		l.wrong("%s: tier.endpoint must be https://HOST[:PORT] or http://HOST[:PORT], without keys or a path", c.Source("tier.endpoint"))
	}
	if !isS3 {
		if strings.Contains(t.URL, "://") || strings.HasPrefix(t.URL, "s3:") {
			l.wrong("%s: tier.url must be a directory or s3://BUCKET/PREFIX; the address of an S3 server belongs in tier.endpoint", c.Source("tier.url"))
		} else if t.Endpoint != "" {
			c.Warnings = append(c.Warnings, "tier.endpoint has no effect, because tier.url does not begin with s3://")
		}
		return
	}
	if !bucketName.MatchString(name) || prefix != "" && bucket.CheckName(prefix) != nil || strings.ContainsAny(prefix, "?#@") {
		l.wrong("%s: tier.url must be s3://BUCKET or s3://BUCKET/PREFIX, where BUCKET has 3 to 63 letters, digits, dots and hyphens; "+
			"the server and the keys have settings of their own", c.Source("tier.url"))
	}
	if t.Endpoint == "" {
		l.wrong("tier.endpoint is not set: name the server of tier.url, such as https://s3.eu-west-1.amazonaws.com")
	}
	if t.Addressing == "virtual" && namesAddress(t.Endpoint) {
		l.wrong("%s: tier.addressing is virtual, so tier.endpoint needs a host name instead of an IP address", c.Source("tier.addressing"))
	}
	switch isInstance := t.Credentials == InstanceCredentials; {
	case isInstance && t.AccessKey+t.SecretKey != "":
		l.wrong("tier.credentials is instance, so tier.access_key and tier.secret_key must not be set")
	case !isInstance && (t.AccessKey == "" || t.SecretKey == ""):
		l.wrong("tier.url needs tier.access_key and tier.secret_key (POLYLOG_TIER_ACCESS_KEY, POLYLOG_TIER_SECRET_KEY), or tier.credentials: instance")
	case strings.ContainsFunc(t.AccessKey+t.SecretKey, func(r rune) bool { return r <= ' ' }):
		l.wrong("tier.access_key or tier.secret_key has a space or a line break in it")
	}
}

func namesAddress(endpoint string) bool {
	u, err := url.Parse(endpoint)
	if err == nil {
		_, err = netip.ParseAddr(u.Hostname())
	}
	return err == nil
}

func isServer(u *url.URL) bool {
	return (u.Scheme == "https" || u.Scheme == "http") && u.Hostname() != "" && u.User == nil &&
		(u.Path == "" || u.Path == "/") && u.RawQuery == "" && u.Fragment == ""
}
