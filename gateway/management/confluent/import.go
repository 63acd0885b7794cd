package confluent

import "github.com/polylog-broker/polylog/viewlayer/schema"

// These routes serve `polylog import schemas`.

func (d *Document) version() schema.Version {
	return schema.Version{Subject: d.Subject, Number: d.Version, Deleted: d.Deleted}
}

type Imported struct {
	New    bool   `json:"new"`
	Opaque string `json:"opaque,omitempty"` // why the schema cannot be parsed
}

func importVersion(c *call) (any, error) {
	d, err := c.readDocument()
	if err != nil {
		return nil, err
	}
	isNew, err := c.registry.Import(c.ctx, d.version(), d.schema())
	if err != nil {
		return nil, err
	} else if isNew {
		c.logChange("imported a version of the subject", d.Subject)
	}
	why, err := c.registry.WhyOpaque(c.ctx, d.schema(), nil)
	return Imported{isNew, why}, err
}

// Foreseen is the request for a dry run of a version's import.
type Foreseen struct {
	Document
	Assumed []Document `json:"assumed,omitempty"` // the versions that the schema refers to, directly or indirectly
}

func foreseeImport(c *call) (any, error) {
	d, err := c.readDocument()
	if err != nil {
		return nil, err
	}
	var f Foreseen
	if err := c.decode(&f); err != nil {
		return nil, err
	}
	var assumed []schema.Assumed
	for _, a := range f.Assumed {
		if err := c.allowReferences(&a); err != nil {
			return nil, err
		}
		assumed = append(assumed, schema.Assumed{Subject: a.Subject, Version: a.Version, Schema: a.schema()})
	}
	isNew, err := c.registry.Foresee(c.ctx, d.version(), d.schema(), assumed)
	if err != nil {
		return nil, err
	}
	why, err := c.registry.WhyOpaque(c.ctx, d.schema(), assumed)
	return Imported{isNew, why}, err
}

func reserveIDs(c *call) (any, error) {
	var d Document
	if err := c.decode(&d); err != nil {
		return nil, err
	}
	return struct{}{}, c.registry.ReserveIDs(c.ctx, d.MaxID)
}
