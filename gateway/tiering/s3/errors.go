package s3

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"unicode"

	"github.com/minio/minio-go/v7"

	"github.com/polylog-broker/polylog/logstore/bucket"
)

// quoteMax is how many characters of a server's message an error repeats.
const quoteMax = 200

// Object stores have no common error code for these failures, so their messages are matched.
var (
	saysFull        = regexp.MustCompile(`(?i)quota|storage ?full|cap exceeded|insufficient ?(storage|capacity)|no space left`)
	saysVirtualHost = regexp.MustCompile(`(?i)virtual.?host|path.?style|SecondLevelDomain`)
)

// explain turns minio-go's error into one that names the cause and the setting to check. It keeps
// only the text, with the access keys removed, because servers repeat them in their messages.
func (b *Bucket) explain(ctx context.Context, op string, err error) error {
	server := b.opts.Endpoint.String()
	switch ended := ctx.Err(); {
	case errors.Is(ended, context.DeadlineExceeded):
		return fmt.Errorf("%s has not answered in time: %w", server, ended)
	case ended != nil:
		return ended
	}
	answer, answered := errors.AsType[minio.ErrorResponse](err)
	if !answered {
		if unknown, is := errors.AsType[x509.UnknownAuthorityError](err); is {
			return fmt.Errorf("%s is not trusted: %s; set SSL_CERT_FILE to a file with the CA's certificate", server, b.quote(unknown.Error()))
		}
		if errors.As(err, new(*net.DNSError)) || errors.As(err, new(x509.HostnameError)) {
			if b.opts.Addressing == "virtual" {
				return fmt.Errorf("the bucket cannot be reached as a subdomain of %s: %s; check tier.addressing%s", server, b.quote(err.Error()), b.endpointAdvice())
			}
			return fmt.Errorf("%s cannot be reached: %s%s", server, b.quote(err.Error()), cmp.Or(b.endpointAdvice(), "; check tier.endpoint"))
		}
		if failed, is := errors.AsType[*url.Error](err); is {
			return fmt.Errorf("%s cannot be reached: %s", server, b.quote(failed.Err.Error()))
		}
		return fmt.Errorf("the request to %s has failed: %s%s", server, b.quote(err.Error()), b.endpointAdvice())
	}
	said := fmt.Sprintf("%s answers %q", server, b.quote(answer.Code+": "+answer.Message))
	switch status := answer.StatusCode; {
	case answer.Code == minio.NoSuchKey && op == "get":
		return bucket.ErrNotFound
	case answer.Code == minio.NoSuchKey: // minio-go's code for any 404 without a body
		return fmt.Errorf("%s returned status 404; check that tier.endpoint is an S3 server's address, without the bucket name", server)
	case answer.Code == minio.NoSuchBucket:
		return fmt.Errorf("%w: %s has no bucket %q; create it, or correct tier.url or tier.addressing", bucket.ErrNoBucket, server, b.opts.Bucket)
	case answer.Code == "AuthorizationHeaderMalformed" || answer.Code == minio.InvalidRegion || status == http.StatusMovedPermanently:
		return fmt.Errorf("%w: %s; check tier.region and tier.endpoint", bucket.ErrDenied, said)
	case status == http.StatusNotImplemented || status == http.StatusMethodNotAllowed:
		return fmt.Errorf("%w: %s%s", errors.ErrUnsupported, said, b.endpointAdvice())
	case answer.Code == "RequestTimeTooSkewed":
		return fmt.Errorf("%w: %s; check this machine's clock", bucket.ErrDenied, said)
	case status == http.StatusTooManyRequests || strings.HasPrefix(answer.Code, "SlowDown"):
		return fmt.Errorf("%w: %s", bucket.ErrThrottled, said)
	case op == "put" && (status == http.StatusInsufficientStorage || saysFull.MatchString(answer.Code+" "+b.withoutNames(answer))):
		return fmt.Errorf("%w: %s; raise its limit, or delete records and wait for tier.keep", bucket.ErrFull, said)
	case saysVirtualHost.MatchString(answer.Code + " " + b.withoutNames(answer)):
		return fmt.Errorf("%w: %s; check tier.addressing", bucket.ErrDenied, said)
	case status == http.StatusForbidden || status == http.StatusUnauthorized:
		who := "tier.access_key and tier.secret_key, and that they"
		if b.opts.Instance {
			who = "that the instance's role"
		}
		return fmt.Errorf("%w: %s; check %s may read, write, list and delete in %q", bucket.ErrDenied, said, who, b.opts.Bucket)
	}
	return errors.New(said + b.endpointAdvice())
}

// endpointAdvice returns advice for failures without a known cause. A server that finds the
// bucket's name in the host name treats the one in the path as part of the key, and each server
// then fails differently.
func (b *Bucket) endpointAdvice() string {
	if !strings.HasPrefix(strings.ToLower(b.opts.Endpoint.Hostname()), b.opts.Bucket+".") {
		return ""
	}
	return "; check that tier.endpoint omits the bucket name, which tier.addressing=virtual adds"
}

// withoutNames returns a server's message without the names that the operator has chosen, so that a
// bucket called "quotas" is not mistaken for a quota error.
func (b *Bucket) withoutNames(answer minio.ErrorResponse) string {
	text := strings.ReplaceAll(answer.Message, b.opts.Bucket, "")
	if b.prefix != "" {
		text = strings.ReplaceAll(text, b.prefix, "")
	}
	return text
}

// quote turns a server's message into one short line, with the access keys removed.
func (b *Bucket) quote(text string) string {
	keys := []string{b.opts.SecretKey, b.opts.AccessKey}
	if len(keys[0]) < len(keys[1]) { // one may contain the other
		keys[0], keys[1] = keys[1], keys[0]
	}
	for _, key := range keys {
		if key != "" {
			text = strings.NewReplacer(key, "[hidden]", url.QueryEscape(key), "[hidden]").Replace(text)
		}
	}
	text = strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }), " ")
	if runes := []rune(text); len(runes) > quoteMax {
		return string(runes[:quoteMax]) + "..."
	}
	return text
}
