package confluent

import (
	"encoding/base64"
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/schema"
)

// matching returns the versions that the parameters of a list ask for.
func (c *call) matching() []schema.Version {
	prefix := strings.TrimPrefix(c.query.Get("subjectPrefix"), ":*:") // this prefix means all contexts, and there is only one
	return c.visible(c.registry.All(prefix, c.flag("deleted") || c.flag("deletedOnly")))
}

func subjectsOf(all []schema.Version) (subjects []string) {
	for _, x := range newest(all) {
		subjects = append(subjects, x.Subject)
	}
	return subjects
}

func numbersOf(all []schema.Version) (numbers []int) {
	for _, x := range all {
		numbers = append(numbers, x.Number)
	}
	return numbers
}

func listSubjects(c *call) (any, error) {
	subjects := subjectsOf(c.matching())
	if c.flag("deletedOnly") {
		subjects = slices.DeleteFunc(subjects, func(subject string) bool {
			_, err := c.registry.Versions(subject, false)
			return err == nil
		})
	}
	return page(c, subjects), nil
}

func listVersions(c *call) (any, error) {
	all, err := c.registry.Versions(c.path["subject"], c.flag("deleted") || c.flag("deletedOnly"))
	if c.flag("deletedOnly") {
		all = slices.DeleteFunc(all, func(x schema.Version) bool { return !x.Deleted })
	}
	return page(c, numbersOf(all)), err
}

// number returns the version of the path, or 0 if the path has none.
func (c *call) number() (int, error) {
	text, ok := c.path["version"]
	n, err := strconv.Atoi(strings.TrimSpace(text))
	switch {
	case !ok:
		return 0, nil
	case strings.EqualFold(text, "latest") || n == schema.Latest:
		return schema.Latest, nil
	case err != nil || n < 1 || n > math.MaxInt32:
		return 0, schema.Refuse(schema.InvalidVersion, "the version must be 'latest' or a positive number, not '%s'", text)
	}
	return n, nil
}

func (c *call) findVersion(withDeleted bool) (schema.Version, error) {
	n, err := c.number()
	if err != nil {
		return schema.Version{}, err
	}
	return c.registry.Version(c.path["subject"], n, withDeleted)
}

func showVersion(c *call) (any, error) {
	x, err := c.findVersion(c.flag("deleted"))
	if err != nil {
		return nil, err
	}
	return c.versionDocument(x)
}

func showVersionText(c *call) (any, error) {
	x, err := c.findVersion(c.flag("deleted"))
	if err != nil {
		return nil, err
	}
	d, err := c.versionDocument(x)
	return text(d.Schema), err
}

// showVersionWithMetadata returns the newest version whose metadata has the given properties.
func showVersionWithMetadata(c *call) (any, error) {
	all, err := c.registry.Versions(c.path["subject"], c.flag("deleted"))
	if err != nil {
		return nil, err
	}
	keys, values := c.query["key"], c.query["value"]
	for _, x := range slices.Backward(all) {
		var metadata struct{ Properties map[string]string }
		s, err := c.registry.Schema(x.ID)
		matches := err == nil && json.Unmarshal(s.Metadata, &metadata) == nil && len(keys) == len(values)
		for i := 0; matches && i < len(keys); i++ {
			value, has := metadata.Properties[keys[i]]
			matches = has && value == values[i]
		}
		if matches {
			return c.versionDocument(x)
		}
	}
	return nil, schema.Refuse(schema.NoSchema, "no version has this metadata")
}

func listReferrers(c *call) (any, error) {
	x, err := c.findVersion(true)
	if err != nil {
		return nil, err
	}
	return page(c, c.registry.Referrers(x, false)), nil
}

func lookUp(c *call) (any, error) {
	d, err := c.readDocument()
	if err != nil {
		return nil, err
	}
	x, err := c.registry.Lookup(c.ctx, c.path["subject"], d.schema(), c.flag("deleted"))
	if err != nil {
		return nil, err
	}
	return c.versionDocument(x)
}

// register adds a schema to a subject. If the subject has the schema already, it returns that
// version, even to a caller who may only read. Serializers register their schema at each start, and
// should not need permission to change it.
func register(c *call) (any, error) {
	subject := c.path["subject"]
	d, err := c.readDocument()
	if err != nil {
		return nil, err
	}
	x, err := c.registry.Registered(c.ctx, subject, d.schema())
	if schema.Is(err, schema.NoSchema) && c.allow(alter, subject) != nil {
		x, err = c.registry.Lookup(c.ctx, subject, d.schema(), false)
	}
	if schema.Is(err, schema.InvalidSchema) || schema.Is(err, schema.TooLarge) {
		return nil, err
	}
	if err != nil || d.ID > 0 {
		if x, err = c.addVersion(subject, &d); err != nil {
			return nil, err
		}
	}
	// A client that sends descriptors gives the response to a deserializer that cannot parse text.
	if _, err := base64.StdEncoding.DecodeString(strings.TrimSpace(d.Schema)); err == nil && d.Type == schema.Protobuf {
		c.query.Set("format", "serialized")
	}
	answer, err := c.versionDocument(x)
	answer.Subject = ""
	return answer, err
}

func (c *call) addVersion(subject string, d *Document) (schema.Version, error) {
	err := c.allow(alter, subject)
	if err == nil && d.ID > 0 { // ids are shared by all subjects
		err = c.allow(alter, "")
	}
	if err != nil {
		return schema.Version{}, err
	}
	x, isNew, err := c.registry.Register(c.ctx, subject, d.schema(), d.Version)
	if isNew && err == nil {
		c.logChange("registered version "+strconv.Itoa(x.Number)+" of the subject", subject)
	}
	return x, err
}

func compare(c *call) (any, error) {
	n, err := c.number()
	if err != nil {
		return nil, err
	}
	d, err := c.readDocument()
	if err != nil {
		return nil, err
	}
	problems, err := c.registry.Compare(c.ctx, c.path["subject"], d.schema(), n)
	answer := map[string]any{"is_compatible": problems == nil}
	if c.flag("verbose") {
		answer["messages"] = append([]string{}, problems...)
	}
	return answer, err
}

func deleteSubject(c *call) (any, error) {
	deleted, err := c.registry.DeleteSubject(c.ctx, c.path["subject"], c.flag("permanent"))
	if err == nil {
		c.logChange("deleted the subject", c.path["subject"])
	}
	return numbersOf(deleted), err
}

func deleteVersion(c *call) (any, error) {
	n, err := c.number()
	if err != nil {
		return nil, err
	}
	x, err := c.registry.DeleteVersion(c.ctx, c.path["subject"], n, c.flag("permanent"))
	if err == nil {
		c.logChange("deleted version "+strconv.Itoa(x.Number)+" of the subject", x.Subject)
	}
	return x.Number, err
}
