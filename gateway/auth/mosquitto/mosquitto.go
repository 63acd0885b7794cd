// Package mosquitto parses Mosquitto's ACL, password and dynamic security files.
//
// It interprets valid files as Mosquitto does, and also accepts byte order marks, UTF-16, any line
// ending, tabs and uppercase keywords. It rejects lines that Mosquitto would skip or misinterpret.
// Errors include the line number, and never quote text that could be a password.
package mosquitto

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/polylog-broker/polylog/internal/textfile"
)

// eachLine calls read for the lines that are neither empty nor comments, without the spaces around
// them. It stops at the first error.
func eachLine(file []byte, read func(number int, line string) error) error {
	decoded, err := textfile.Decode(file)
	if err != nil {
		return err
	}
	number := 0
	for line := range strings.Lines(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(decoded))) {
		number++
		// Concatenated files have a byte order mark in the middle.
		if line = strings.TrimSpace(strings.TrimPrefix(line, "\ufeff")); line == "" || line[0] == '#' {
			continue
		}
		if i := strings.IndexFunc(line, isInvisible); i >= 0 {
			return fmt.Errorf("line %d has the invisible character %U", number, []rune(line[i:])[0])
		}
		if err := read(number, line); err != nil {
			return fmt.Errorf("line %d: %w", number, err)
		}
	}
	return nil
}

// isInvisible reports whether a character would make a name differ from the one that people read.
func isInvisible(r rune) bool {
	return unicode.IsControl(r) && r != '\t' || r == '\u200b' || r == '\ufeff'
}
