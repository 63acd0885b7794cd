package rabbitmq

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/web/api"
)

// verdict returns a health check's response. A non-empty reason means that the check failed.
func verdict(reason string, details object) (any, error) {
	details["status"] = "ok"
	if reason == "" {
		return details, nil
	}
	details["status"], details["reason"] = "failed", reason
	return api.Reply{Status: http.StatusServiceUnavailable, Body: details}, nil
}

// checkWrites passes if the log commits a transaction. All vhosts share the log.
func (c *call) checkWrites() (any, error) {
	if hung := c.Stats.Cluster.HungDisk; hung != nil { // on an idle log, a commit would not wait for the disk
		if err := hung(); err != nil {
			return verdict(err.Error(), object{})
		}
	}
	err := c.Store.CatchUp(c.Ctx)
	if err == nil {
		err = c.Store.AwaitDurable(c.Ctx)
	}
	if err != nil {
		return verdict(err.Error(), object{})
	}
	return verdict("", object{})
}

// checkReady passes if /readyz does.
func (c *call) checkReady() (any, error) { return verdict(c.whyNotReady(), object{}) }

func (c *call) checkConnectionLimit() (any, error) { return verdict(c.whyFull(), object{}) }

func (c *call) checkServing() (any, error) {
	return verdict(cmp.Or(c.whyNotReady(), c.whyFull()), object{})
}

func (c *call) whyNotReady() string {
	if c.Stats.Cluster.Ready != nil {
		if err := c.Stats.Cluster.Ready(); err != nil {
			return err.Error()
		}
	}
	return ""
}

func (c *call) whyFull() string {
	if c.Stats.Cluster.IsFull != nil && c.Stats.Cluster.IsFull() {
		return "the node refuses further connections, because it is at its limit"
	}
	return ""
}

func (c *call) checkAlarms() (any, error)      { return alarmsOf(c.Ask(stats.Question{})...) }
func (c *call) checkLocalAlarms() (any, error) { return alarmsOf(c.Stats.Report(stats.Question{})) }

func alarmsOf(reports ...stats.Report) (any, error) {
	var alarms []object
	for _, r := range reports {
		if r.Node.Disk.Alarm {
			alarms = append(alarms, object{"node": r.Name, "resource": "disk"})
		}
		if r.Node.MemoryAlarm {
			alarms = append(alarms, object{"node": r.Name, "resource": "memory"})
		}
	}
	if alarms != nil {
		return verdict("There are alarms in effect", object{"alarms": alarms})
	}
	return verdict("", object{})
}

func (c *call) checkQuorum() (any, error) {
	if c.Stats.Cluster.Tolerates == nil {
		return verdict("", object{"reason": "single node cluster"})
	}
	if t := c.Stats.Cluster.Tolerates(c.Ctx); t.Failures < 1 {
		return verdict("the cluster cannot tolerate losing another node: "+strings.Join(t.Reasons, "; "), object{})
	}
	return verdict("", object{})
}

var daysOfUnit = map[string]float64{"days": 1, "weeks": 7, "months": 30, "years": 365}

// checkCertificates fails if a certificate of this node expires within a time.
func (c *call) checkCertificates() (any, error) {
	within, err := strconv.ParseUint(c.Path["within"], 10, 31)
	unit := daysOfUnit[c.Path["unit"]]
	if err != nil || unit == 0 {
		return nil, api.BadRequest("the time must be a whole number of days, weeks, months or years")
	}
	var expiring []string
	for setting, days := range c.Stats.Cluster.CertificateDays() {
		if days < float64(within)*unit {
			expiring = append(expiring, setting)
		}
	}
	slices.Sort(expiring)
	if expiring != nil {
		return verdict("Certificates expiring in "+strings.Join(expiring, ", "), object{})
	}
	return verdict("", object{})
}

const noListener = "No active listener"

func (c *call) checkPort() (any, error) {
	port, err := strconv.ParseUint(c.Path["port"], 10, 16)
	if err != nil {
		return nil, api.BadRequest("the port must be a number up to 65535")
	}
	var ports []int
	for _, l := range c.Stats.Cluster.Self(false).Listeners {
		ports = append(ports, l.Port)
	}
	if !slices.Contains(ports, int(port)) {
		return verdict(noListener, object{"missing": port, "ports": ports})
	}
	return verdict("", object{"port": port})
}

// protocolAliases are the other names that RabbitMQ accepts for a listener's protocol.
var protocolAliases = map[string]string{
	"amqp091": "amqp", "amqp0-9-1": "amqp", "amqps": "amqp/ssl", "mqtts": "mqtt/ssl", "web-mqtt": "http/web-mqtt",
	"stomps": "stomp/ssl", "web-stomp": "http/web-stomp",
}

// checkProtocol passes if the given protocols have listeners. The protocols are comma-separated.
func (c *call) checkProtocol() (any, error) {
	var served, missing []string
	for _, l := range c.Stats.Cluster.Self(false).Listeners {
		served = append(served, l.Protocol)
	}
	for name := range strings.SplitSeq(strings.ToLower(c.Path["protocol"]), ",") {
		if !slices.Contains(served, name) && !slices.Contains(served, protocolAliases[name]) {
			missing = append(missing, name)
		}
	}
	if missing != nil {
		return verdict(noListener, object{"missing": missing, "protocols": served})
	}
	return verdict("", object{"protocols": served})
}
