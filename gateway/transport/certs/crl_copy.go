package certs

import (
	"cmp"
	"encoding/pem"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
)

// listCopy is the file in which a node keeps the newest revocation lists that it has seen.
type listCopy struct {
	path            string // empty if no copy is kept
	saved, reported *revocations
}

// read returns the lists unverified. A damaged copy does not keep the broker from starting.
func (c *listCopy) read(log *slog.Logger) *revocations {
	r := new(revocations)
	text, err := os.ReadFile(c.path)
	if err == nil {
		r.lists, err = File{"the copy", c.path}.lists(text)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Error("cannot compare the revocation lists with those from before the restart; check that they are complete", "error", err)
	}
	return r
}

// update saves the lists if they have changed. After a failure, the next call tries again.
func (c *listCopy) update(r *revocations, log *slog.Logger) {
	if c.path == "" || r == c.saved {
		return
	}
	switch err := c.write(r); {
	case err == nil:
		c.saved = r
	case errors.Is(err, fs.ErrNotExist): // a new node has not created its directory yet
	case r != c.reported:
		c.reported = r
		log.Error("cannot save a copy of the revocation lists, so a restart would accept older ones", "error", err)
	}
}

func (c *listCopy) write(r *revocations) error {
	if err := os.Mkdir(filepath.Dir(c.path), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	f, err := os.Create(c.path + ".new")
	if err != nil {
		return err
	}
	for _, list := range r.lists {
		err = cmp.Or(err, pem.Encode(f, &pem.Block{Type: crlType, Bytes: list.Raw}))
	}
	if err := cmp.Or(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), c.path)
}
