package server

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/polylog-broker/polylog/gateway/config"
)

// withClusterSecret returns the configuration with the secret of cluster.secret_file. The first of
// the nodes that share the file creates it.
func withClusterSecret(c *config.Config) (*config.Config, error) {
	file := c.Cluster.SecretFile
	if c.Cluster.Secret != "" || file == "" {
		return c, nil
	}
	secret, err := config.ReadSecret(file)
	if errors.Is(err, fs.ErrNotExist) {
		if err = createSecret(file); err == nil {
			secret, err = config.ReadSecret(file)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("cluster.secret_file: %w", err)
	}
	with := *c
	with.Cluster.Secret = secret
	return &with, nil
}

// createSecret writes a random secret to a file, unless another process is faster. The file is
// complete and durable before it gets its name.
func createSecret(file string) error {
	temp, err := os.CreateTemp(filepath.Dir(file), ".secret-")
	if err != nil {
		return err
	}
	defer os.Remove(temp.Name()) // a leftover file does no harm
	_, err = temp.WriteString(rand.Text() + "\n")
	if err = errors.Join(err, temp.Sync(), temp.Close()); err != nil {
		return err
	}
	if err := os.Link(temp.Name(), file); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	dir, err := os.Open(filepath.Dir(file))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
