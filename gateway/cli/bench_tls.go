package cli

import (
	"crypto/x509"
	"flag"

	"github.com/polylog-broker/polylog/gateway/transport/certs"
)

func trustFlag(fs *flag.FlagSet, schemes string, trust **x509.CertPool) {
	fs.Func("ca", "trust the CAs in this PEM `FILE` for addresses that begin with "+schemes, func(name string) (err error) {
		*trust, err = certs.ReadAuthorities(certs.File{Setting: "-ca", Path: name})
		return err
	})
}
