package metrics

import "github.com/polylog-broker/polylog/viewlayer/vhostquota"

// Vhost is the usage of a vhost.
type Vhost struct {
	Name                       string
	Bytes, Groups, EmptyGroups int64
	Quotas                     []vhostquota.Use
}

func perVhost(name, help string, read func(Vhost) int64) objectRow {
	return objectRow{Description{name, help, Gauge, []string{"vhost"}}, func(o *Objects, out func(int64, ...string)) {
		for _, v := range o.Vhosts {
			out(read(v), v.Name)
		}
	}}
}

func perQuota(name, help string, read func(vhostquota.Use) int64) objectRow {
	return objectRow{Description{name, help, Gauge, []string{"vhost", "quota"}}, func(o *Objects, out func(int64, ...string)) {
		for _, v := range o.Vhosts {
			for _, u := range v.Quotas {
				out(read(u), v.Name, u.Name)
			}
		}
	}}
}
