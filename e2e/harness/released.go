package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

// The releases whose data must open. A rolling upgrade works from the tenth on.
const (
	FirstRelease   = "237a151"
	SecondRelease  = "689fee4"
	ThirdRelease   = "4f92ea3"
	FourthRelease  = "33a6c214"
	FifthRelease   = "5ac2bcca"
	SixthRelease   = "27a95c9b"
	SeventhRelease = "bf08567d"
	EighthRelease  = "b22330ad"
	NinthRelease   = "f12ec818"
	TenthRelease   = "b93d5c84"
	FirstCandidate = "95193934" // 1.0.0-rc.1
)

// LastRelease is the release before this one. scripts/release.txt names it too.
const LastRelease = FirstCandidate

// FindRelease returns an error if the checkout lacks the history with a release.
func FindRelease(commit string) error {
	root, err := Root()
	if err != nil {
		return err
	}
	if text, err := exec.Command("git", "-C", root, "cat-file", "-e", commit+"^{commit}").CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	return nil
}

// BuildReleased builds a release from the git history in an empty folder, and returns the path of
// the binary. It builds nothing if the folder E2E_RELEASES has a binary named after the commit.
func BuildReleased(dir, commit string) (string, error) {
	if built, err := exec.LookPath(filepath.Join(os.Getenv("E2E_RELEASES"), commit)); err == nil {
		return built, nil
	}
	root, err := Root()
	if err != nil {
		return "", err
	}
	archive, binary := filepath.Join(dir, "source.tar"), filepath.Join(dir, "polylog")
	for _, args := range [][]string{
		{"git", "-C", root, "archive", "-o", archive, commit},
		{"tar", "-xf", archive},
		{"go", "build", "-trimpath", "-buildvcs=false", "-o", binary, "."},
	} {
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "CGO_ENABLED=0")
		if text, err := cmd.CombinedOutput(); err != nil {
			return "", fmt.Errorf("building release %s: %q: %w\n%s", commit, args, err, text)
		}
	}
	return binary, nil
}

// UseBinary sets the program for the broker's next starts.
func (b *Broker) UseBinary(path string) { b.args[0] = path }

// DisableMQTT turns MQTT off for the next starts. The first release refuses an address for it.
func (b *Broker) DisableMQTT() { b.args[slices.Index(b.args, "--mqtt")+1] = "" }
