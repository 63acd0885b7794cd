package kafka

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var documentedAPI = regexp.MustCompile(`(\w+) (\d+)(?:–(\d+))?`)

// docs/reference/compatibility.md names exactly the requests and versions that are served.
func TestDocumentNamesWhatIsServed(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../docs/reference/compatibility.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(text), "| requests and versions |")
	table, _, _ = strings.Cut(table, "\n\n")
	documented := map[string]bool{}
	for _, m := range documentedAPI.FindAllStringSubmatch(table, -1) {
		documented[fmt.Sprintf("%s: %s-%s", strings.ToLower(m[1]), m[2], cmp.Or(m[3], m[2]))] = true
	}
	for _, a := range apis() {
		name := strings.Replace(kmsg.NameForKey(a.key), "PartitionAssignments", "PartitionReassignments", 1) // as Kafka names it
		line := fmt.Sprintf("%s: %d-%d", strings.ToLower(name), a.minVersion, a.maxVersion)
		if !documented[line] {
			t.Errorf("%s is served and not documented so", line)
		}
		delete(documented, line)
	}
	for line := range documented {
		t.Errorf("%s is documented and not served", line)
	}
}
