//go:build linux && frameworks

package retries

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

var outageTime = flag.Duration("outage", 5*time.Minute, "for how long the provider is down")

const partitions = 3

// lane is a topic and a group of the same name, with one worker.
type lane struct {
	name, kind    string
	hasRetryTopic bool
	hasBrokerDLQ  bool
	worker        process
	bystander     process // of a second group, if it has a retry topic
}

type outage struct {
	*rig
	lanes      []*lane
	proxy      *gateway.Gateway
	schedulers []process
	commands   map[string][]string // by kind of worker
	marker     string              // exists while the provider is down
	jobs       int                 // of each lane, without the poison
}

func TestJobsOutlastAnOutage(t *testing.T) {
	o := &outage{rig: newRig(t, kafka.Options{Nodes: 3, Users: "app,proxy,scheduler", Patience: 9 * time.Second})}
	o.marker = filepath.Join(o.dir, "outage")
	o.prepareWorkers()
	for _, kind := range []string{"java", "spring", "librdkafka"} {
		o.lanes = append(o.lanes, &lane{name: "source-" + kind, kind: kind},
			&lane{name: "topic-" + kind, kind: kind, hasRetryTopic: true})
	}
	o.lanes = append(o.lanes, &lane{name: "topic-broker", kind: "librdkafka", hasRetryTopic: true, hasBrokerDLQ: true})

	o.grantPermissions()
	o.startProxyAndSchedulers()
	for _, l := range o.lanes {
		o.startLane(l)
	}
	o.produce("0")
	o.jobs++
	o.awaitJobs()

	o.playOutage()
	upAt := time.Now()
	o.awaitJobs()
	t.Logf("%d jobs in each of %d groups had finished %s after the outage", o.jobs, len(o.lanes), time.Since(upAt).Round(time.Second))

	for _, l := range o.lanes {
		o.checkLetters(l)
		o.checkAttempts(l)
	}
}

func (o *outage) prepareWorkers() {
	python, err := client.Interpreter(o.Context())
	o.must(err)
	pom, err := os.ReadFile("../../examples/consumer-spring/pom.xml")
	o.must(err)
	jars, err := kafka.Dependencies(o.Context(), "spring-worker", pom)
	o.must(err)

	classes := filepath.Join(o.dir, "classes")
	o.must(kafka.Run(o.Context(), "javac", "-proc:none", "-cp", jars+"/*", "-d", classes, "workers/Worker.java", "workers/SpringWorker.java"))
	java := slices.Concat([]string{"java"}, kafka.QuickStart, []string{"-Xmx128m", "-cp", classes + ":" + jars + "/*"})
	logback := "-Dlogback.configurationFile=" + o.writeFile("logback.xml", "<configuration/>")
	o.commands = map[string][]string{
		"java":       slices.Concat(java, []string{logback, "Worker"}),
		"spring":     slices.Concat(java, []string{logback, "SpringWorker"}),
		"librdkafka": {python, "workers/worker.py"},
	}
}

func (o *outage) grantPermissions() {
	prefixed := func(user string) *kadm.ACLBuilder {
		return kadm.NewACLs().Allow("User:" + user).AllowHosts("*").ResourcePatternType(kadm.ACLPatternPrefixed)
	}
	literal := func(user string) *kadm.ACLBuilder { return prefixed(user).ResourcePatternType(kadm.ACLPatternLiteral) }

	o.must(o.cluster.Allow(o.Context(),
		literal("app").Groups("*").Operations(kadm.OpRead),
		prefixed("app").Topics("source-", "topic-", "retry.").Operations(kadm.OpRead),

		literal("proxy").Groups("*").Clusters().Operations(kadm.OpDescribeConfigs),
		prefixed("proxy").Topics("source-", "topic-", "retry.").Operations(kadm.OpRead),
		prefixed("proxy").Topics("dlq.", "ackproxy-scheduled.dlq.").Operations(kadm.OpWrite, kadm.OpCreate, kadm.OpDescribeConfigs),

		literal("scheduler").Groups("*").Clusters().Operations(kadm.OpDescribe, kadm.OpDescribeConfigs),
		prefixed("scheduler").Groups("ackproxy-redrive.scheduler.").Operations(kadm.OpRead),
		prefixed("scheduler").TransactionalIDs("ackproxy-redrive.scheduler.").Operations(kadm.OpWrite),
		prefixed("scheduler").Topics("topic-").Operations(kadm.OpDescribe),
		prefixed("scheduler").Topics("dlq.").Operations(kadm.OpRead),
		prefixed("scheduler").Topics("ackproxy-scheduled.dlq.").Operations(kadm.OpRead, kadm.OpDelete),
		prefixed("scheduler").Topics("source-", "retry.", redrive.HistoryTopic).
			Operations(kadm.OpRead, kadm.OpWrite, kadm.OpCreate, kadm.OpDescribeConfigs)))
}

func (o *outage) writeConfig(user string) string {
	const backoff = 40 * time.Second
	rounds := 5 + int(*outageTime/(backoff*4/5))
	retry := fmt.Sprintf("rounds: %d, backoff: 5s..%s, scheduler: false", rounds, backoff)
	return o.writeFile(user+".yaml", fmt.Sprintf(`
upstream: {bootstrap: [%s]}
policies:
  - name: dlq
    builtin: dlq
    config:
      cluster: {sasl: {mechanism: PLAIN, username: %s, password_file: %s}}
      retry: {to: source, %[4]s}
      rules:
        - {match: {group: source-spring}, retry: {to: source, after: [reject], %[4]s}}
        - {match: {group: topic-spring}, retry: {to: "retry.{group}.{topic}", after: [reject], %[4]s}}
        - {match: {group: "topic-*"}, retry: {to: "retry.{group}.{topic}", %[4]s}}
`, o.cluster.Bootstrap(), user, o.writeFile(user+".password", kafka.Password(user)), retry))
}

func (o *outage) startProxyAndSchedulers() {
	var err error
	o.proxy, err = gateway.Start(o.Context(),
		gateway.Options{Brokers: 3, Dir: o.TempDir(), Program: o.program, Args: []string{"-c", o.writeConfig("proxy")}})
	o.must(err)
	o.Cleanup(func() { o.must(o.proxy.Stop()) })

	for i := range 2 {
		o.schedulers = append(o.schedulers,
			o.start(fmt.Sprint("scheduler-", i), o.program, "dlq", "scheduler", "-c", o.writeConfig("scheduler")))
	}
}

func (o *outage) startLane(l *lane) {
	_, err := o.cluster.CreateTopic(o.Context(), l.name, partitions)
	o.must(err)
	settings := map[string]string{"share.record.lock.duration.ms": "30000"}
	if l.hasBrokerDLQ {
		o.must(deadletter.Topic(o.Context(), o.cluster.Client(), "dlq.broker", 1,
			map[string]string{"errors.deadletterqueue.group.enable": "true"}))
		settings["errors.deadletterqueue.topic.name"] = "dlq.broker"
	}
	o.must(o.cluster.ShareGroup(o.Context(), l.name, settings))

	startWorker := func(kind, bootstrap, group, topics, marker string) process {
		command := slices.Concat(o.commands[kind], []string{bootstrap, group, topics, marker, kafka.Password("app")})
		return o.start(group, command[0], command[1:]...)
	}
	topics := l.name
	if l.hasRetryTopic {
		topics += ",retry." + l.name + "." + l.name
		o.must(o.cluster.ShareGroup(o.Context(), "second-"+l.name, nil))
		l.bystander = startWorker("librdkafka", o.cluster.Bootstrap(), "second-"+l.name, l.name, o.marker+"-never")
	}
	l.worker = startWorker(l.kind, o.proxy.Bootstrap(), l.name, topics, o.marker)
}

func (o *outage) produce(job string) {
	for _, l := range o.lanes {
		record := &kgo.Record{Topic: l.name, Value: []byte(job), Partition: int32(o.jobs % partitions)}
		o.cluster.Client().Produce(o.Context(), record, func(_ *kgo.Record, err error) {
			if err != nil {
				o.Error(err)
			}
		})
	}
}

// playOutage adds a job each second, and kills the elected scheduler, the proxy and a broker.
func (o *outage) playOutage() {
	o.writeFile("outage", "")
	o.produce("poison")
	broker := o.cluster.Nodes[1]
	killScheduler := func() {
		elected := slices.IndexFunc(o.schedulers, func(p process) bool {
			return strings.Count(p.output(), "this scheduler sends") > strings.Count(p.output(), "another scheduler sends")
		})
		o.must(o.schedulers[elected].Kill())
	}
	killProxy := func() {
		o.must(o.proxy.Kill())
		o.must(o.proxy.Restart(o.Context()))
	}
	killBroker := func() { o.must(broker.Kill()) }
	restartBroker := func() { o.must(broker.Restart(o.Context())) }
	// Only some kills of the proxy meet a last attempt that is on its way.
	steps := []func(){
		func() {}, killProxy, killProxy, killScheduler, killProxy, killProxy, killBroker, killProxy, restartBroker, killProxy,
	}

	for _, step := range steps {
		end := time.Now().Add(*outageTime / time.Duration(len(steps)))
		for step(); time.Now().Before(end); o.jobs++ {
			o.produce(strconv.Itoa(o.jobs))
			time.Sleep(time.Second)
		}
	}
	o.must(o.cluster.Client().Flush(o.Context()))
	o.must(os.Remove(o.marker))
}

type attempt struct {
	place      string
	isFinished bool
}

func attemptsByJob(worker process) map[string][]attempt {
	attempts := map[string][]attempt{}
	for line := range strings.Lines(worker.output()) {
		if fields := strings.Fields(line); len(fields) == 4 && fields[0] == "attempt" {
			attempts[fields[1]] = append(attempts[fields[1]], attempt{place: fields[2], isFinished: fields[3] == "finished"})
		}
	}
	return attempts
}

func (o *outage) awaitJobs() {
	unfinished := func() (jobs []string) {
		for _, l := range o.lanes {
			attempts := attemptsByJob(l.worker)
			for job := range o.jobs {
				if !slices.ContainsFunc(attempts[strconv.Itoa(job)], func(a attempt) bool { return a.isFinished }) {
					jobs = append(jobs, fmt.Sprint(l.name, "/", job, attempts[strconv.Itoa(job)]))
				}
			}
		}
		return jobs
	}

	for end := time.Now().Add(4 * time.Minute); len(unfinished()) > 0; time.Sleep(time.Second) {
		if jobs := unfinished(); time.Now().After(end) {
			o.Fatalf("%d jobs have not finished: %.3000s\n%s", len(jobs), strings.Join(jobs, "\n"), o.proxy.Logs(30))
		}
	}
}

func (o *outage) findUndecidedLetters(topic string) (letters []redrive.Letter) {
	out, err := exec.Command(o.program, "dlq", "inspect", "--letters", "-o", "json", "--bootstrap", o.cluster.InternalBootstrap(),
		"--topic", topic, "--filter", "state.in=open,scheduled,unconfirmed").Output()
	o.must(err)
	for line := range bytes.Lines(out) {
		var l redrive.Letter
		o.must(json.Unmarshal(line, &l))
		letters = append(letters, l)
	}
	return letters
}

func (o *outage) checkLetters(l *lane) {
	var letters []redrive.Letter
	testkit.Within(o.TB, 10*time.Minute, "the last round in "+l.name, func() bool {
		time.Sleep(2 * time.Second)
		letters = o.findUndecidedLetters("dlq." + l.name)
		return len(letters) > 0 && !slices.ContainsFunc(letters, func(l redrive.Letter) bool { return l.IsScheduled() })
	})

	isOther := func(other redrive.Letter) bool { return other.ID != letters[0].ID }
	if slices.ContainsFunc(letters, isOther) || !letters[0].IsOpen() || letters[0].NoRetry != "it has had all its rounds" {
		o.Errorf("%s: got %+v, want one open letter after its last round", l.name, letters)
	}
	if !l.hasBrokerDLQ {
		return
	}
	if own := o.findUndecidedLetters("dlq.broker"); len(own) != 1 || own[0].SourceOffset != letters[0].SourceOffset {
		o.Errorf("the broker's DLQ: got %+v, want only the letter of the last round", own)
	}
}

// checkAttempts takes each finished attempt for a confirmed Accept, since no fault follows the outage.
func (o *outage) checkAttempts(l *lane) {
	total := 0
	for job, attempts := range attemptsByJob(l.worker) {
		total += len(attempts)
		first := slices.IndexFunc(attempts, func(a attempt) bool { return a.isFinished })
		if first >= 0 && first != len(attempts)-1 {
			o.Errorf("%s: job %s ran again after it had finished: %v", l.name, job, attempts[first:])
		}
	}
	o.Logf("%s: %d attempts", l.name, total)

	if !l.hasRetryTopic {
		return
	}
	seen := attemptsByJob(l.bystander)
	for job, attempts := range seen {
		if slices.ContainsFunc(attempts, func(a attempt) bool { return a.place != attempts[0].place }) {
			o.Errorf("%s: the second group got a copy of job %s: %v", l.name, job, attempts)
		}
	}
	if len(seen) != o.jobs+1 {
		o.Errorf("%s: the second group got %d of %d jobs", l.name, len(seen), o.jobs+1)
	}
}
