package confluent

import "github.com/polylog-broker/polylog/viewlayer/schema"

// These routes serve `polylog import schemas`.

func (d *Document) version() schema.Version {
	return schema.Version{Subject: d.Subject, Number: d.Version, Deleted: d.Deleted}
}

func importVersion(c *call) (any, error) {
	d, err := c.readDocument()
	if err != nil {
		return nil, err
	}
	isNew, err := c.registry.Import(c.ctx, d.version(), d.schema())
	if isNew && err == nil {
		c.logChange("imported a version of the subject", d.Subject)
	}
	return map[string]bool{"new": isNew}, err
}

// Foreseen asks what the import of a version would answer.
type Foreseen struct {
	Document
	Assumed []Document `json:"assumed,omitempty"` // the versions that it refers to, directly or not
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
	return map[string]bool{"new": isNew}, err
}

func reserveIDs(c *call) (any, error) {
	var d Document
	if err := c.decode(&d); err != nil {
		return nil, err
	}
	return struct{}{}, c.registry.ReserveIDs(c.ctx, d.MaxID)
}
