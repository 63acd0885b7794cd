package plan_test

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/gateway/management/plan"
)

func largeFile(key string) []byte {
	var exchanges, queues, bindings, permissions []string
	for i := range 1000 {
		permissions = append(permissions, fmt.Sprintf(`{"user":"u%d","configure":"","write":"^x%d$","read":"q%d[0-4]$|audit"}`, i, i%50, i))
	}
	for i := range 50 {
		exchanges = append(exchanges, fmt.Sprintf(`{"name":"x%d","type":"topic"}`, i))
	}
	for i := range 5000 {
		queues = append(queues, fmt.Sprintf(`{"name":"q%d"}`, i))
	}
	for i := range 50_000 {
		bindings = append(bindings, fmt.Sprintf(`{"source":"x%d","destination":"q%d","destination_type":"queue","routing_key":"`+key+`"}`,
			i%9000/180, i/10, i%9000))
	}
	return fmt.Appendf(nil, `{"exchanges":[%s],"queues":[%s],"bindings":[%s],"permissions":[%s]}`,
		strings.Join(exchanges, ","), strings.Join(queues, ","), strings.Join(bindings, ","), strings.Join(permissions, ","))
}

// BenchmarkPlan reads, plans and prints 5,000 queues with 50,000 bindings and 1,000 users. The
// target is 5 s and 512 MiB, and the allocated bytes are an upper bound of the memory.
func BenchmarkPlan(b *testing.B) {
	for name, key := range map[string]string{"literal keys": "event.%d", "wildcards": "event.%d.*"} {
		b.Run(name, func(b *testing.B) {
			file := largeFile(key)
			b.ReportAllocs()
			for b.Loop() {
				vhosts, err := definitions.Topologies(file, "")
				if err == nil {
					err = new(plan.For(vhosts)).Print(io.Discard)
				}
				if err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
