package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/e2e/prometheus"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy"
)

// TestOpenDeadLetters follows failed jobs from their dead letters to the end of their alert, on a broker with ACLs.
func TestOpenDeadLetters(t *testing.T) {
	testenv.BeforeRelease(t, "minutes for Prometheus")
	f := newDLQFixture(t, sharedCluster(t, secured))
	f.ctx = t.Context()
	f.id = f.create(f.topic)
	upstream := f.cluster.Client().OptValue(kgo.SeedBrokers).([]string)[0] // ACLs limit the readers only
	f.config = f.file("upstream: {bootstrap: [" + upstream + "]}\nstate: {dir: " + dir(t) + "}\n" +
		"policies: [{name: dlq, builtin: dlq}]")
	f.proxy = proxy(t, f.cluster, gateway.Options{Upstream: upstream, Args: []string{"--config", f.config}})
	group := f.failFourJobs()

	for offset, want := range []string{"", "connection_closed", "lock_timeout", ""} {
		record := f.read(f.dlq, 4)[offset]
		if cause, _ := deadletter.Header(record, "ackproxy.dlq.cause"); cause != want || string(record.Value) != fmt.Sprint(offset) {
			t.Errorf("got the cause %q and the value %q for job %d, want %q", cause, record.Value, offset, want)
		}
	}

	counting := f.addReader(alice, group, f.dlq)
	blind := f.addReader(bob, group)
	f.must(f.cluster.Allow(f.ctx, kadm.NewACLs().Allow("User:"+bob).AllowHosts().
		ResourcePatternType(kadm.ACLPatternLiteral).Topics(f.dlq).Operations(kadm.OpDescribe)))
	// Other tests let this user read all dead-letter topics.
	f.must(f.cluster.Allow(f.ctx, kadm.NewACLs().Deny("User:"+bob).DenyHosts().
		ResourcePatternType(kadm.ACLPatternLiteral).Topics(f.dlq).Operations(kadm.OpRead)))
	countingAdmin, blindAdmin := f.startLive(counting, group), f.startLive(blind, group)
	prometheus.Address = testkit.UnusedAddress(t)
	server, err := prometheus.Start(f.ctx, dir(t),
		fmt.Sprintf("[{job_name: live, scrape_interval: 2s, static_configs: [{targets: [%q, %q]}]}]", countingAdmin, blindAdmin),
		") > 3600\n", ") > 5\n")
	f.must(err)
	defer server.Close()

	wantOpen := func(n int, inReport string) {
		t.Helper()
		f.eventually("ackproxy dlq inspect -o json -c "+f.config+" --topic "+f.dlq+
			` | grep -o '"open":[0-9]*,"filters"' | awk -F: '{n += $2} END {print "sum " n "."}'`, fmt.Sprintf("sum %d.", n))
		f.eventually("ackproxy report --group "+group+" --command-config "+counting+" "+f.proxy.Audit, inReport)
		testkit.Within(t, time.Minute, "the only series of open dead letters", func() bool {
			value, err := server.Value(f.ctx, "ackproxy_fleet_open_dead_letters")
			return err == nil && value == float64(n)
		})
	}
	alertIs := func(isOver bool) func() bool {
		return func() bool {
			return slices.ContainsFunc(server.Alerts(), func(a prometheus.Alert) bool {
				return a.Name == "DeadLettersOpen" && !a.Page && a.To.IsZero() != isOver
			})
		}
	}

	wantOpen(4, "4 dead letters")
	f.eventually("ackproxy dlq inspect -c "+f.config+" --topic "+f.dlq, "as after a crash", "hung")
	f.eventually("ackproxy report --group "+group+" --command-config "+blind+" "+f.proxy.Audit, "were not counted")
	testkit.Within(t, 2*time.Minute, "the alert", alertIs(false))

	f.command("dlq discard -c "+f.config+" --topic "+f.dlq+" --filter offset=0 --note refunded", 0)
	wantOpen(3, "3 dead letters")
	f.redrive("", 0, "Replayed 3 ")
	f.redrive("", 0, "Replayed 0 ")
	wantOpen(0, "No dead letter is open")

	worker := f.member(group)
	f.fetch(worker, 3)
	_, err = worker.Acknowledge(attack.Ack{First: 4, Last: 6, Types: []int8{policy.Accept}})
	f.must(err)
	explain := " -c " + f.config + " " + f.proxy.Audit + " | tr '\\n' ' '"
	f.eventually("ackproxy explain "+f.topic+"/0/1"+explain, f.topic+"/0/4: accepted", "ackproxy dlq show")
	f.eventually("ackproxy explain "+f.topic+"/0/0"+explain, `"refunded"`)
	f.eventually("ackproxy dlq show --filter offset=2 -c "+f.config+" --topic "+f.dlq, f.topic+"/0/5", "attempts")
	testkit.Within(t, 2*time.Minute, "the end of the alert", alertIs(true))
}

// failFourJobs has a job rejected, one crash its workers, one hang them, and one always released. It returns the group.
func (f *dlqFixture) failFourJobs() string {
	worker := f.join("g", "share.delivery.count.limit=2", "share.record.lock.duration.ms=3000")
	answer := func(offset int64, kind int8) {
		_, err := worker.Acknowledge(attack.Ack{First: offset, Last: offset, Types: []int8{kind}})
		f.must(err)
	}

	for offset, fail := range []func(){
		func() { f.fetch(worker, 1); answer(0, policy.Reject) },
		func() {
			for range 2 {
				f.fetch(worker, 1)
				worker.Close()
				worker = f.member(worker.Group)
			}
		},
		func() { f.fetch(worker, 1); f.fetch(worker, 1) },
		func() {
			for range 2 {
				f.fetch(worker, 1)
				answer(3, policy.Release)
			}
		},
	} {
		f.produce(kgo.StringRecord(fmt.Sprint(offset)))
		fail()
		f.read(f.dlq, offset+1)
	}
	worker.Close()
	return worker.Group
}

// addReader gives a user the reader role, and Read on some more topics. It returns the user's properties file.
func (f *dlqFixture) addReader(user, group string, topics ...string) string {
	allow := func() *kadm.ACLBuilder {
		return kadm.NewACLs().Allow("User:" + user).AllowHosts().ResourcePatternType(kadm.ACLPatternLiteral)
	}
	f.must(f.cluster.Allow(f.ctx,
		allow().Topics(f.topic).Groups(group).Operations(kadm.OpDescribe, kadm.OpDescribeConfigs),
		allow().Topics(append(topics, redriveHistory)...).Operations(kadm.OpRead)))

	file := filepath.Join(dir(f.T), user+".properties")
	text := "bootstrap.servers=" + f.cluster.At(kafka.SASLS) + "\nsecurity.protocol=SASL_SSL\n" + scramLogin(user) +
		"ssl.truststore.type=PEM\nssl.truststore.location=" + f.cluster.CAFile() + "\n"
	f.must(os.WriteFile(file, []byte(text), 0o600))
	return file
}

func (f *dlqFixture) startLive(properties, group string) (admin string) {
	program, err := gateway.Program()
	f.must(err)
	admin = testkit.UnusedAddress(f.T)
	args := strings.Fields("live --admin " + admin + " --group " + group + " --command-config " + properties +
		" --upstream " + f.cluster.At(kafka.SASLS))
	process, err := kafka.Start(program, args, kafka.ProcessOptions{Output: f.Output()})
	f.must(err)
	f.Cleanup(func() { noError(f.T, process.Stop(time.Minute)) })
	return admin
}
