package confluent

import (
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/schema"
)

type route struct {
	method, path string
	needs        access.Right // on the path's subject, or else on the registry
	serve        func(*call) (answer any, err error)
	local        bool // the route catches up only on a miss, so it works without a majority
}

const describe, alter = access.Describe, access.Alter

var routes = []route{
	{"GET", "", describe, constant(struct{}{}), true},
	{"GET", "contexts", describe, constant([]string{"."}), true},
	{"GET", "schemas", describe, listSchemas, false},
	{"GET", "schemas/types", describe, constant([]schema.Type{schema.JSON, schema.Protobuf, schema.Avro}), true},
	{"GET", "schemas/ids/{id}", describe, showSchema, true},
	{"GET", "schemas/ids/{id}/schema", describe, showSchemaText, true},
	{"GET", "schemas/ids/{id}/subjects", describe, listSubjectsOfSchema, false},
	{"GET", "schemas/ids/{id}/versions", describe, listVersionsOfSchema, false},
	{"GET", "schemas/guids/{guid}", describe, showSchema, true},
	{"GET", "schemas/guids/{guid}/ids", describe, listIDsOfSchema, true},

	{"GET", "subjects", describe, listSubjects, false},
	{"POST", "subjects/{subject}", describe, lookUp, false},
	{"DELETE", "subjects/{subject}", alter, deleteSubject, false},
	{"GET", "subjects/{subject}/metadata", describe, showVersionWithMetadata, false},
	{"GET", "subjects/{subject}/versions", describe, listVersions, false},
	{"POST", "subjects/{subject}/versions", describe, register, false}, // a new version needs alter
	{"GET", "subjects/{subject}/versions/{version}", describe, showVersion, false},
	{"DELETE", "subjects/{subject}/versions/{version}", alter, deleteVersion, false},
	{"GET", "subjects/{subject}/versions/{version}/schema", describe, showVersionText, false},
	{"GET", "subjects/{subject}/versions/{version}/referencedby", describe, listReferrers, false},
	{"POST", "compatibility/subjects/{subject}/versions", describe, compare, false},
	{"POST", "compatibility/subjects/{subject}/versions/{version}", describe, compare, false},

	{"GET", "config", describe, showSettings, false},
	{"PUT", "config", alter, configure, false},
	{"DELETE", "config", alter, unconfigure, false},
	{"GET", "config/{subject}", describe, showSettings, false},
	{"PUT", "config/{subject}", alter, configure, false},
	{"DELETE", "config/{subject}", alter, unconfigure, false},
	{"GET", "mode", describe, showMode, false},
	{"PUT", "mode", alter, setMode, false},
	{"DELETE", "mode", alter, deleteMode, false},
	{"GET", "mode/{subject}", describe, showMode, false},
	{"PUT", "mode/{subject}", alter, setMode, false},
	{"DELETE", "mode/{subject}", alter, deleteMode, false},
}

// managementRoutes also includes the routes that Confluent's API lacks.
var managementRoutes = append(slices.Clip(routes),
	route{"GET", "summary", describe, summarize, false},
	route{"GET", "invalid/{topic}", describe, listInvalid, false},
	route{"POST", "import", alter, importVersion, false},
	route{"POST", "import/check", alter, foreseeImport, false},
	route{"POST", "import/ids", alter, reserveIDs, false},
)

func constant(answer any) func(*call) (any, error) {
	return func(*call) (any, error) { return answer, nil }
}
