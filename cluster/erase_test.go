package cluster

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore"
)

// filesWith returns the files below the members' directories that contain the text.
func filesWith(text string, members []*member) (found []string) {
	for _, m := range members {
		filepath.WalkDir(m.dir, func(path string, _ fs.DirEntry, _ error) error {
			if content, _ := os.ReadFile(path); bytes.Contains(content, []byte(text)) {
				found = append(found, path)
			}
			return nil
		})
	}
	return found
}

// This test also verifies natsd.DisplacingBytes and OldestAge.
func TestDeletedDataLeavesTheReplicatedLogByTheDeadline(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	c := newTrio(t)
	c.eraseAfter = time.Minute
	c.startWithBodies()
	for _, running := range [][]*member{c.nodes, c.nodes[:2]} {
		for _, m := range c.nodes[len(running):] {
			m.stop()
		}
		secret := randomText(20)
		running[0].put("key", []byte(secret))
		running[0].put("key", bytes.Repeat([]byte(secret), 4000)) // it travels as a body
		if len(filesWith(secret, running)) == 0 {
			t.Fatal("the test does not find live data")
		}
		if _, err := running[0].n.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Remove("key")}}); err != nil {
			t.Fatal(err)
		}
		deadline := time.Now().Add(c.eraseAfter)
		for found := filesWith(secret, running); len(found) > 0; found = filesWith(secret, running) {
			if !time.Now().Before(deadline) {
				t.Fatalf("with %d nodes, these files still have the data: %q", len(running), found)
			}
			time.Sleep(c.eraseAfter / 12)
		}
		for _, m := range running {
			if err := m.n.ErasureOverdue(); err != nil {
				t.Errorf("%s: %v", m.name, err)
			}
		}
	}
	if err := c.nodes[2].start(t.Context()); err != nil {
		t.Fatalf("the offline member does not return: %v", err)
	}
	c.equal()
}
