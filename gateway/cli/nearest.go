package cli

import (
	"flag"
	"strings"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/spelling"
)

// nearest returns the name in the table that was probably meant by the mistyped one, or "".
func nearest(typed string, table []Command) string {
	names := make([]string, len(table))
	for i, c := range table {
		names[i] = c.Name
	}
	return spelling.Nearest(typed, names)
}

// nearestFlag returns the flag that was probably meant by the unknown one, with its dashes, or "".
func nearestFlag(typed string, fs *flag.FlagSet) string {
	typed = strings.ToLower(typed)
	var names, keys []string
	fs.VisitAll(func(f *flag.Flag) { names = append(names, f.Name) })
	if near := spelling.Nearest(typed, names); near != "" {
		return "--" + near
	}
	if fs.Lookup("set") != nil { // --log-level for the key log.level
		for _, row := range config.Table() {
			keys = append(keys, row.Key)
		}
		if near := spelling.Nearest(typed, keys); near != "" {
			return "--set " + near + "=VALUE"
		}
	}
	for _, name := range names { // --data-dir for --data
		if strings.HasPrefix(typed, name) {
			return "--" + name
		}
	}
	return ""
}
