package config

import (
	"fmt"
	"os"
	"strings"
)

// ReadSecret returns the text of a file without the white space around it.
func ReadSecret(file string) (string, error) {
	text, err := os.ReadFile(file)
	secret := strings.TrimSpace(string(text))
	if err == nil && secret == "" {
		err = fmt.Errorf("%s is empty", file)
	}
	return secret, err
}

// readTierSecret applies tier.secret_key_file. The gateway reads cluster.secret_file, because it
// may have to create that file.
func (l *loader) readTierSecret() {
	t := &l.c.Tier
	if _, _, isS3 := t.S3(); !isS3 || t.SecretKey != "" || t.SecretKeyFile == "" {
		return
	}
	var err error
	if t.SecretKey, err = ReadSecret(t.SecretKeyFile); err != nil {
		l.wrong("%s: tier.secret_key_file: %w", l.c.Source("tier.secret_key_file"), err)
	}
}
