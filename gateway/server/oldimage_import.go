package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/auth"
	"github.com/polylog-broker/polylog/gateway/auth/mosquitto"
	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/config/oldimage"
	"github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// oldImageAuthor is the author of these imports in the audit log.
const oldImageAuthor = "the container's configuration"

var errOlderData = errors.New("the data directory was created by an earlier release or outside the image")

// importOldImage applies the old broker's files and topics before clients are served. A failure
// becomes a problem.
func (g *Gateway) importOldImage(ctx, loops context.Context) {
	isUnfinished := func(err error) bool { return errors.Is(err, definitions.ErrUnfinished) || definitions.LacksSpace(err) }
	attempt := func(ctx context.Context) (retry bool) {
		ctx = g.asTask(ctx, oldImageAuthor)
		mqttErr := g.importMosquitto(ctx)
		failures := slices.DeleteFunc(append(g.importOldDefinitions(ctx), mqttErr), func(err error) bool { return err == nil })
		g.lacksOldFiles.Store(len(failures) > 0 && g.importsOldFiles())
		if g.lacksOldFiles.Load() {
			failures[0] = fmt.Errorf("guest and anonymous clients are refused outside the container, because %w", failures[0])
		}
		failures = append(failures, g.createOldTopics(ctx)...)
		g.importFailures.Store(&failures)
		return slices.ContainsFunc(failures, isUnfinished)
	}
	retry := attempt(ctx)
	if !retry {
		return
	}
	g.loops.Go(func() {
		for pause := definitionsRetry; retry; pause = min(pause+definitionsRetry, sweepMax) {
			select {
			case <-loops.Done():
				return
			case <-time.After(pause):
				retry = attempt(loops)
			}
		}
	})
}

// useOldFile passes a discovered file, if there is one, to a function. The error names the file.
func (g *Gateway) useOldFile(f *oldimage.File, use func(text []byte) error) error {
	if f == nil {
		return nil
	}
	err := f.Err
	if !g.importsOldFiles() {
		err = errOlderData
	} else if err == nil {
		err = use(f.Text)
	}
	if err != nil {
		return fmt.Errorf("%s was not imported: %w", f.Name, err)
	}
	return nil
}

func (g *Gateway) importOldDefinitions(ctx context.Context) (results []error) {
	for _, f := range g.opts.Config.OldImage.Definitions {
		results = append(results, g.useOldFile(f, func(text []byte) error {
			if grantees := granteesOf(text); slices.Contains(grantees, access.AnonymousName) || slices.Contains(grantees, access.Everyone) {
				return errors.New("it has permissions for anonymous clients, so it must be named in POLYLOG_DEFINITIONS")
			}
			return definitions.Load(ctx, g.stats.Broker, oldImageAuthor, text)
		}))
	}
	if errors.Join(results...) != nil {
		return results
	}
	if err := g.dropBuiltInPermissions(ctx); err != nil {
		return []error{fmt.Errorf("storing the permissions of guest: %w: %w", definitions.ErrUnfinished, err)}
	}
	return nil
}

// guestDefinedKey exists once the discovered definitions have replaced the permissions of guest.
const guestDefinedKey = "gateway/guest-defined"

// dropBuiltInPermissions leaves guest only the permissions in the discovered definitions. The first
// change to guest has stored all its built-in ones. This runs once, so that later grants stay.
func (g *Gateway) dropBuiltInPermissions(ctx context.Context) error {
	old, table := &g.opts.Config.OldImage, g.views.logins.Table()
	granted := map[string]bool{}
	for _, f := range old.Definitions {
		var file struct {
			Permissions []struct{ User, Vhost string }
		}
		_ = json.Unmarshal(f.Text, &file) // the file has just been imported, so it is valid
		for _, p := range file.Permissions {
			granted[p.Vhost] = granted[p.Vhost] || p.User == config.GuestUser
		}
	}
	isDefined := slices.Contains(old.DefinedUsers, config.GuestUser)
	guest, _ := table.User(config.GuestUser)
	if _, isDone := g.store.Get(guestDefinedKey); isDone || guest.Fixed || !isDefined && !slices.Contains(slices.Collect(maps.Values(granted)), true) {
		return nil
	}
	for _, p := range table.Permissions(config.GuestUser, "") {
		// If the file only adds permissions, RabbitMQ has created guest in the default vhost.
		if granted[p.Vhost] || !allowsAll(p) || !isDefined && p.Vhost == topic.DefaultNamespace {
			continue
		}
		if err := table.DeletePermission(ctx, oldImageAuthor, p.User, p.Vhost); err != nil && !errtype.Is[*access.NotFoundError](err) {
			return err
		}
	}
	_, err := g.store.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.Put(guestDefinedKey, []byte{1})}})
	return err
}

// granteesOf returns the users with permissions in a definitions file. An invalid file has none.
func granteesOf(text []byte) (grantees []string) {
	file, err := api.ParseFields(text)
	if err != nil {
		return nil
	}
	screen := definitions.Screen{Warn: func(string, ...any) {}} // the import skips a user named anonymous
	for _, name := range append([]string{"users"}, slices.Sorted(maps.Keys(file.Values))...) {
		entries, _ := file.Values[name].([]any)
		for _, entry := range entries {
			fields, _ := entry.(map[string]any)
			if user, is := fields["user"].(string); screen.Keep(name, fields) && is {
				grantees = append(grantees, user)
			}
			// Polylog's own exports also have Kafka ACLs and MQTT rules.
			var acls []access.ACL
			var rules access.MQTTACL
			(&api.Fields{Values: fields}).Decode("acls", &acls)
			(&api.Fields{Values: fields}).Decode("rules", &rules)
			for _, a := range acls {
				grantees = append(grantees, a.Principal)
			}
			if len(rules[access.AnonymousName]) > 0 {
				grantees = append(grantees, access.AnonymousName)
			}
		}
	}
	return grantees
}

// importMosquitto imports the password file and the ACL file, or neither if one is invalid.
func (g *Gateway) importMosquitto(ctx context.Context) error {
	m, table := &g.opts.Config.OldImage.Mosquitto, g.views.logins.Table()
	var passwords map[string]auth.Password
	var acl access.MQTTACL
	err := g.useOldFile(m.Passwords, func(text []byte) (err error) {
		passwords, err = mosquitto.ParsePasswords(text)
		return err
	})
	if err != nil {
		return err
	}
	err = g.useOldFile(m.ACL, func(text []byte) (err error) {
		acl, _, err = mosquitto.ParseACL(text)
		return err
	})
	if err != nil || passwords == nil && acl == nil {
		return err
	}
	// A user who was defined or changed in Polylog takes precedence over the file.
	isFromFile := func(u access.User) bool { return u.Algorithm == auth.Mosquitto && len(u.Tags) == 0 }
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(passwords)), func(name string) bool {
		u, exists := table.User(name)
		return exists && !isFromFile(u)
	})
	if acl == nil {
		acl = allowNewUsers(table, names)
	}
	if err = table.SetMQTTACL(ctx, oldImageAuthor, topic.DefaultNamespace, acl); err == nil {
		err = table.SetUsers(ctx, oldImageAuthor, names, func(u *access.User, _ bool) error {
			var imported access.User
			passwords[u.Name].Set(&imported)
			if imported.Hash != u.Hash {
				passwords[u.Name].Set(u)
			}
			return nil
		})
	}
	if err != nil {
		return fmt.Errorf("storing Mosquitto's users and rules: %w: %w", definitions.ErrUnfinished, err)
	}
	for _, u := range table.Users() {
		if _, listed := passwords[u.Name]; passwords != nil && !listed && isFromFile(u) {
			return fmt.Errorf("the user %q is not in %s, but can log in; delete the user and restart", u.Name, m.Passwords.Name)
		} else if listed && u.Algorithm != auth.Mosquitto {
			return fmt.Errorf("the user %q in %s was not imported, because Polylog has a user of that name", u.Name, m.Passwords.Name)
		}
	}
	return nil
}

// allowNewUsers returns the current MQTT rules, extended so that new users may use every topic.
// Mosquitto allows that when it has no ACL file.
func allowNewUsers(table *access.Table, names []string) access.MQTTACL {
	acl := access.MQTTACL{}
	maps.Copy(acl, table.MQTTACL(topic.DefaultNamespace))
	for _, name := range names {
		_, hasRules := acl[name]
		if _, exists := table.User(name); !exists && !hasRules {
			acl[name] = []access.MQTTRule{{Access: access.MQTTReadWrite, Filter: "#"}, {Access: access.MQTTRead, Filter: "$SYS/#"}}
		}
	}
	return acl
}

// createOldTopics creates the missing topics of KAFKA_CREATE_TOPICS.
func (g *Gateway) createOldTopics(ctx context.Context) (failures []error) {
	for _, t := range g.opts.Config.OldImage.Topics {
		name, err := topic.FromKafkaName(t.Name)
		spec := topic.Spec{Namespace: g.plan.kafkaAuth.vhosts.Of(""), Name: name, Partitions: t.Partitions, AckPolicy: topic.Retain, Durable: true}
		if err == nil && t.CleanupPolicy != "" {
			err = spec.Set("cleanup.policy", t.CleanupPolicy)
		}
		if err == nil {
			_, err = g.views.topics.Create(ctx, spec)
		}
		if isTemporary(err) {
			err = fmt.Errorf("%w: %w", definitions.ErrUnfinished, err)
		}
		if err != nil && !errtype.Is[*topic.ExistsError](err) {
			failures = append(failures, fmt.Errorf("the topic %.255q in KAFKA_CREATE_TOPICS was not created: %w", t.Name, err))
		}
	}
	return failures
}
