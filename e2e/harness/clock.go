package harness

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// BinaryWithClock writes a copy of the program whose wall clock is wrong into a folder, and returns
// its path. No namespace of Linux has a wall clock of its own, so the copy has another value for
// the one constant that time.Now adds to the kernel's seconds. That works on amd64, where the
// constant stands in the code as it is.
func BinaryWithClock(dir string, ahead time.Duration) (string, error) {
	original, err := Binary()
	if err != nil {
		return "", err
	}
	program, err := os.ReadFile(original)
	if err != nil {
		return "", err
	}
	wallEpoch := time.Date(1885, time.January, 1, 0, 0, 0, 0, time.UTC)
	constant := func(t time.Time) []byte { return binary.LittleEndian.AppendUint32(nil, uint32(-t.Unix())) }
	if n := bytes.Count(program, constant(wallEpoch)); n != 1 {
		return "", fmt.Errorf("the constant of time.Now is %d times in %s", n, original)
	}
	path := filepath.Join(dir, "polylog"+ahead.String())
	return path, os.WriteFile(path, bytes.Replace(program, constant(wallEpoch), constant(wallEpoch.Add(-ahead)), 1), 0o700)
}
