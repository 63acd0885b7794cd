package polylog

import (
	"slices"
	"strings"
	"testing"
)

// The tests in e2e/api_test.go hold the answers to the description.
func TestOpenAPIHasExactlyTheOwnRoutes(t *testing.T) {
	t.Parallel()
	description, err := parsedOpenAPI()
	if err != nil {
		t.Fatal(err)
	}
	var described []string
	for path, methods := range description["paths"].(object) {
		for method := range methods.(object) {
			if method != "parameters" {
				described = append(described, strings.ToUpper(method)+" polylog"+path)
			}
		}
	}
	for _, rt := range Routes(nil) {
		if i := slices.Index(described, rt.Method+" "+rt.Path); i >= 0 {
			described = slices.Delete(described, i, i+1)
		} else if strings.HasPrefix(rt.Path, "polylog/") {
			t.Errorf("openapi.yaml lacks %s %s", rt.Method, rt.Path)
		}
	}
	if len(described) > 0 {
		t.Errorf("no route serves %q", described)
	}
}
