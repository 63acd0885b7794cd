package polylog

import (
	_ "embed"
	"sync"

	"go.yaml.in/yaml/v4"
)

//go:embed openapi.yaml
var openAPIText []byte

var parsedOpenAPI = sync.OnceValues(func() (description object, err error) {
	err = yaml.Unmarshal(openAPIText, &description)
	return description, err
})

func (c *call) openAPI() (any, error) { return parsedOpenAPI() }
