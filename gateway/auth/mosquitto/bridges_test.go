package mosquitto

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestConnectionsAreReadAsPeopleWriteThem(t *testing.T) {
	t.Parallel()
	const file = "\ufefflistener 1883\r\npassword_file /etc/p\r\nconnection_messages true\r\n" +
		"Connection\tcloud\r\n  addresses Centre.example:8883 ::1:8884 spare # two stand by\r\n" +
		"remote_username edge\r\nremote_password p@ss /#1\r\nbridge_cafile /etc/my ca.pem\r\nbridge_protocol_version mqttv50\r\n" +
		"topic # both 2 \"\" site7/\r\ntopic \"a b/+\" in # comment\r\ntopic x\r\nrestart_timeout 5 60\r\nnotifications false\r\ncleansession true\r\n" +
		"include_dir conf.d"
	var bs Bridges
	if err := bs.Read([]byte(file)); err != nil || bs.Finish() != nil || len(bs.All) != 1 || bs.Folders[0] != "conf.d" {
		t.Fatalf("%+v (%v)", bs, err)
	}
	const login = "mqtts://edge:p%40ss%20%2F%231@"
	want := `{"clean-start":true,"combine-topics":true,"failover":"primary","local-clean-start":true,"max-qos":2,` +
		`"queue-qos0":false,"reconnect-delay":60,"resend-retained":true,"topics":[` +
		`{"direction":"both","filter":"#","local-prefix":"","qos":2,"remote-prefix":"site7/"},` +
		`{"direction":"in","filter":"a b/+","local-prefix":"","qos":0,"remote-prefix":""},` +
		`{"direction":"out","filter":"x","local-prefix":"","qos":0,"remote-prefix":""}],` +
		`"uri":["` + login + `centre.example:8883","` + login + `[::1]:8884","` + login + `spare:1883"],"version":"5"}`
	b := bs.All[0]
	if got, _ := json.Marshal(b.Value); string(got) != want || b.Name != "cloud" || len(b.Warnings) != 3 {
		t.Errorf("%s has the warnings %q and the value\n%s", b.Name, b.Warnings, got)
	}
	if got := b.Remotes()[0]; got != `{address: "centre.example:8883", ca: "/etc/my ca.pem"}` {
		t.Errorf("its remote is %s", got)
	}
}

func TestAWrongConnectionNamesItsLineAndNoPassword(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"topic a": "line 1: topic comes before", "connection a\nconnection a": "line 2: there is a connection",
		"connection a\ntopic a 1": "line 2: topic must be", "connection a\naddress mqtt://u:hush@h:1": "line 2: address must be",
		"connection a\naddress h 8883": "line 2: address must be", "connection a\nremote_password=hush": "line 2: a space",
		"connection a\nremote_password = hush": "line 2: a space", "connection a\ntry_private maybe": "true or false",
	} {
		if err := new(Bridges).Read([]byte(text)); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%q gives %v", text, err)
		}
	}
}

func TestEveryOptionThatWorksDifferentlyIsNamed(t *testing.T) {
	t.Parallel()
	for _, line := range []string{
		"bridge_attempt_unsubscribe false", "bridge_bind_address 192.0.2.1", "bridge_capath /certs", "bridge_insecure true",
		"bridge_require_ocsp true", "bridge_tls_version tlsv1.1", "local_clientid a", "local_username a", "restart_timeout 20",
		"queue_qos0_messages true", "local_cleansession false\ncleansession true",
		"start_type lazy", "start_type once", "max_queued_messages 10", "max_inflight_messages 1", "upgrade_outgoing_qos true",
	} {
		var bs Bridges
		if err := bs.Read([]byte("connection a\naddress h\nremote_clientid a\ntopic # out 1\n" + line)); err != nil || bs.Finish() != nil {
			t.Fatalf("%s: %v", line, err)
		}
		if got := bs.All[0].Warnings; len(got) != 1 || !strings.Contains(got[0], strings.Fields(line)[0]) {
			t.Errorf("%s gives the warnings %q", line, got)
		}
	}
}
