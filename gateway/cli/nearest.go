package cli

import (
	"flag"
	"strings"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/internal/spelling"
)

// nearest returns the table's command that is closest to a mistyped name, or "".
func nearest(typed string, table []Command) string {
	names := make([]string, len(table))
	for i, c := range table {
		names[i] = c.Name
	}
	return spelling.Nearest(typed, names)
}

// nearestFlag returns the flag that is closest to an unknown one, including its dashes, or "".
func nearestFlag(typed string, fs *flag.FlagSet) string {
	typed = strings.ToLower(typed)
	var names, keys []string
	fs.VisitAll(func(f *flag.Flag) { names = append(names, f.Name) })
	if near := spelling.Nearest(typed, names); near != "" {
		return "--" + near
	}
	if fs.Lookup("set") != nil { // suggests the key log.level for --log-level
		for _, row := range config.Table() {
			keys = append(keys, row.Key)
		}
		if near := spelling.Nearest(typed, keys); near != "" {
			return "--set " + near + "=VALUE"
		}
	}
	for _, name := range names { // suggests --data for --data-dir
		if strings.HasPrefix(typed, name) {
			return "--" + name
		}
	}
	return ""
}
