package oldpeers

import (
	"cmp"
	"io/fs"
	"regexp"
	"slices"
	"strings"
)

var (
	// rabbitMQFolders lists the folders from which the official image and Bitnami's read their files.
	rabbitMQFolders = []string{"/etc/rabbitmq", "/bitnami/rabbitmq/conf", "/opt/bitnami/rabbitmq/etc/rabbitmq"}
	// joinVariables name the node to join: Bitnami's, and those of widely copied entrypoints.
	joinVariables = []string{"RABBITMQ_CLUSTER_NODE_NAME", "CLUSTER_WITH", "JOIN_CLUSTER_HOST"}
	// erlangVariables lists the variables with arguments for the Erlang VM, which can set anything
	// that the files can.
	erlangVariables = []string{"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", "RABBITMQ_SERVER_START_ARGS"}

	erlangComment   = regexp.MustCompile(`%.*`)
	erlangNodes     = regexp.MustCompile(`cluster_nodes[\s,'"]*\{\s*\[([^\]]*)\]`)
	erlangDiscovery = regexp.MustCompile(`peer_discovery_backend[\s,']*(\w+)`)
	nodeName        = regexp.MustCompile(`[\w.-]+@[\w.-]+`)
)

func findRabbitMQ(env map[string]string, root fs.FS) Finding {
	var nodes, backends []setting
	readErlang := func(source, text string) {
		text = erlangComment.ReplaceAllString(text, "")
		for _, list := range erlangNodes.FindAllStringSubmatch(text, -1) {
			for _, node := range nodeName.FindAllString(list[1], -1) {
				nodes = append(nodes, setting{node, "cluster_nodes in " + source})
			}
		}
		for _, backend := range erlangDiscovery.FindAllStringSubmatch(text, -1) {
			backends = append(backends, setting{backend[1], "peer_discovery_backend in " + source})
		}
	}
	for _, name := range joinVariables {
		if env[name] != "" {
			nodes = append(nodes, setting{env[name], name})
		}
	}
	if backend := env["AUTOCLUSTER_TYPE"]; backend != "" {
		backends = append(backends, setting{backend, "AUTOCLUSTER_TYPE"})
	}
	for _, name := range erlangVariables {
		readErlang(name, env[name])
	}
	for file, text := range readFiles(root, rabbitMQFiles(env)...) {
		if strings.HasSuffix(file, ".config") {
			readErlang(file, text)
			continue
		}
		for key, value := range assignments(text) {
			if strings.HasPrefix(key, "cluster_formation.classic_config.nodes.") {
				nodes = append(nodes, setting{value, "cluster_formation.classic_config.nodes in " + file})
			} else if key == "cluster_formation.peer_discovery_backend" {
				backends = append(backends, setting{value, key + " in " + file})
			}
		}
	}

	if i := slices.IndexFunc(backends, func(b setting) bool { return !strings.Contains(b.value, "classic") }); i >= 0 {
		return Finding{Several: backends[i].source + " looks for other nodes"}
	}
	own := cmp.Or(env["RABBITMQ_NODENAME"], env["RABBITMQ_NODE_NAME"], "rabbit@")
	if name, host, _ := strings.Cut(own, "@"); host == "" {
		own = name + "@" + env["HOSTNAME"]
	}
	if i := slices.IndexFunc(nodes, func(n setting) bool { return !isSameNode(n.value, own) }); i >= 0 {
		return Finding{Several: nodes[i].source + " names another node"}
	}
	if strings.HasPrefix(env["RABBITMQ_NODE_TYPE"], "queue-") && len(nodes) == 0 {
		return Finding{Several: "RABBITMQ_NODE_TYPE is that of a node which joins another"}
	}
	// Nodes that were joined by hand have only their cookie in common. Many single nodes set one too.
	for _, name := range []string{"RABBITMQ_ERLANG_COOKIE", "RABBITMQ_ERL_COOKIE"} {
		if env[name] != "" {
			return Finding{Doubt: name}
		}
	}
	return Finding{}
}

// rabbitMQFiles returns the patterns of the configuration files. RabbitMQ adds the extension to a
// name that lacks it.
func rabbitMQFiles(env map[string]string) (patterns []string) {
	for _, folder := range rabbitMQFolders {
		patterns = append(patterns, folder+"/*.conf", folder+"/*.config", folder+"/conf.d/*.conf")
	}
	for _, name := range []string{"RABBITMQ_CONFIG_FILE", "RABBITMQ_CONFIG_FILES", "RABBITMQ_ADVANCED_CONFIG_FILE"} {
		if path := env[name]; path != "" {
			patterns = append(patterns, path, path+".conf", path+".config", path+"/*.conf")
		}
	}
	return patterns
}

// isSameNode compares NAME@HOST or a bare host with this node's name.
func isSameNode(node, own string) bool {
	ownName, ownHost, _ := strings.Cut(own, "@")
	name, host, hasName := strings.Cut(strings.Trim(node, `'"`), "@")
	if !hasName {
		name, host = ownName, name
	}
	return name == ownName && (host == "localhost" || firstLabel(host) == firstLabel(ownHost))
}
