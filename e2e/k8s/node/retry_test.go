//go:build k8s

package node

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

var outage = flag.Duration("outage", 5*time.Minute, "for how long the provider of TestRetryInPods is down")

const (
	retryPage   = "/docs/reference/kubernetes.md"
	hopelessJob = "hopeless"
	jobsPerStep = 5
)

// worker is an application that knows nothing of retries.
const worker = `
apiVersion: apps/v1
kind: Deployment
metadata: {name: NAME}
spec:
  replicas: 2
  selector: {matchLabels: {app: NAME}}
  template:
    metadata: {labels: {app: NAME}}
    spec:
      containers:
        - name: worker
          image: registry.example.com/broker:1
          command: [/app, worker]
          envFrom: [{secretRef: {name: billing}}]
          env:
            - {name: KAFKA_BOOTSTRAP_SERVERS, value: "kafka.example.com:9093,kafka.example.com:9193,kafka.example.com:9293"}
            - {name: KAFKA_SECURITY_PROTOCOL, value: SASL_SSL}
            - {name: GROUP, value: NAME}
            - {name: TOPICS, value: SUBSCRIPTION}
            - {name: PROVIDER, value: "ADDRESS"}
`

// provider is the service that the jobs call. It never takes hopelessJob.
type provider struct {
	mu        sync.Mutex
	isUp      bool
	calls     map[string]int // by group/job
	successes map[string]int
}

// ServeHTTP takes the group from the path, and the job from the body.
func (p *provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	job, _ := io.ReadAll(r.Body)
	key := r.URL.Path[1:] + "/" + string(job)

	p.mu.Lock()
	defer p.mu.Unlock()
	p.calls[key]++
	if !p.isUp || string(job) == hopelessJob {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	p.successes[key]++
}

func (p *provider) counts() (calls, successes map[string]int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.calls), maps.Clone(p.successes)
}

// retries has the group billing, whose jobs return to orders, and the group mail, which has a retry topic for letters.
type retries struct {
	teams
	nodeDir  string
	provider *provider
	address  string         // of the provider
	rounds   int            // that a job gets
	jobs     map[string]int // 1 for each group/job that must succeed
}

// TestRetryInPods keeps a provider down while a scheduler, a sidecar and a broker are killed. Each of ackproxy's users has
// only the ACLs of its role.
func TestRetryInPods(t *testing.T) {
	t.Setenv("KUBERNETES_VERSION", "1.34.3")
	r := &retries{nodeDir: filepath.Dir(node(t)), jobs: map[string]int{}}
	r.cluster, r.dir = setup{brokers: 3, sasl: true}.start(t)
	r.startProvider(t)
	r.install(t)

	r.produceJobs(t, hopelessJob)
	testkit.Within(t, 3*time.Minute, "a second round in both groups", func() bool {
		calls, _ := r.provider.counts()
		return calls["billing/"+hopelessJob] > 5 && calls["mail/"+hopelessJob] > 5
	})
	r.killPartsDuringOutage(t)

	r.provider.mu.Lock()
	r.provider.isUp = true
	r.provider.mu.Unlock()
	upAt := time.Now()
	defer func() {
		calls, successes := r.provider.counts()
		t.Logf("calls: %v\nsuccesses: %v", calls, successes)
		t.Log(script(t, r.dir, "kubectl logs -n ackproxy deployment/ackproxy-scheduler --tail 50"))
	}()
	testkit.Within(t, 5*time.Minute, "the success of all jobs", func() bool {
		_, successes := r.provider.counts()
		return len(successes) == len(r.jobs)
	})
	t.Logf("%d jobs have finished %v after the outage", len(r.jobs), time.Since(upAt).Round(time.Second))

	r.wantOnlyHopelessJobOpen(t, "dlq.orders")
	r.wantOnlyHopelessJobOpen(t, "dlq.letters")
	if _, successes := r.provider.counts(); !maps.Equal(successes, r.jobs) {
		t.Errorf("got the successes %v, want one for each job", successes)
	}
	r.do(t, "kubectl ackproxy dlq inspect", "dlq.orders")
	if logs := script(t, r.dir, "kubectl logs -l 'app in (billing,mail)' -c ackproxy --tail -1"); strings.Contains(logs, "scheduler") {
		t.Errorf("got a sidecar that mentions a scheduler, want none to run one:\n%s", logs)
	}
}

func (r *retries) startProvider(t *testing.T) {
	listener, err := net.Listen("tcp", nodeIP+":0")
	check(t, err)
	t.Cleanup(func() { listener.Close() })
	r.provider = &provider{calls: map[string]int{}, successes: map[string]int{}}
	r.address = "http://" + listener.Addr().String() + "/"
	go http.Serve(listener, r.provider) // it ends with the listener
}

// install follows the manual for billing, and adds mail.
func (r *retries) install(t *testing.T) {
	_, err := r.cluster.CreateTopic(t.Context(), "letters", partitions)
	check(t, err)
	check(t, r.cluster.ShareGroup(t.Context(), "mail", nil))
	addUser(t, r.cluster, "ackproxy-scheduler")
	script(t, r.dir, "sed s/ackproxy-proxy/ackproxy-scheduler/g proxy.properties > scheduler.properties")

	// A JVM for each ACL can outlast the timeout of script.
	acls := blockOf(t, retryPage, "--retry source")
	aclsForMail := strings.NewReplacer("orders", "letters", "billing", "mail",
		"--retry source", "--retry 'retry.{group}.{topic}'").Replace(acls)
	run(t, "", "bash", "-c", shell+acls+aclsForMail, "bash", r.dir)

	paste(t, r.dir, "helm install inject")
	script(t, r.dir, blockOf(t, retryPage, "retry-values.yaml"))

	// At the longest backoff, the jitter shortens a wait to 8 s at least.
	r.rounds = int((*outage+2*time.Minute)/(8*time.Second)) + 1
	pace := fmt.Sprintf("rounds: %d, backoff: 5s..10s", r.rounds)
	values := `deadLetters: {config: {retry: {` + pace + `},
  rules: [{match: {group: mail}, retry: {to: "retry.{group}.{topic}", ` + pace + `}}]}}`
	check(t, os.WriteFile(r.dir+"/quick.yaml", []byte(values), 0o600))

	const allValues = "--values values.yaml --values retry-values.yaml --values quick.yaml"
	script(t, r.dir, "helm upgrade inject ./helm/ackproxy-inject -n ackproxy --wait "+allValues)
	for group, topics := range map[string]string{"billing": "orders", "mail": "letters retry.mail.letters"} {
		manifest := strings.NewReplacer("NAME", group, "SUBSCRIPTION", topics, "ADDRESS", r.address+group).Replace(worker)
		check(t, os.WriteFile(r.dir+"/worker.yaml", []byte(manifest), 0o600))
		script(t, r.dir, "ackproxy inject "+allValues+" -f worker.yaml | kubectl apply -f -\n"+
			"kubectl rollout status --timeout 180s deployment/"+group)
	}
}

// produceJobs gives each group some new jobs, and the named ones.
func (r *retries) produceJobs(t *testing.T, named ...string) {
	var records []*kgo.Record
	for group, topic := range map[string]string{"billing": "orders", "mail": "letters"} {
		for _, job := range named {
			records = append(records, &kgo.Record{Topic: topic, Key: []byte(job), Value: []byte(job)})
		}
		for range jobsPerStep {
			job := fmt.Sprint("job-", len(r.jobs))
			r.jobs[group+"/"+job] = 1
			records = append(records, &kgo.Record{Topic: topic, Key: []byte(job), Value: []byte(job)})
		}
	}
	check(t, r.cluster.Client().ProduceSync(t.Context(), records...).FirstErr())
}

func (r *retries) killPartsDuringOutage(t *testing.T) {
	broker := r.cluster.Nodes[1]
	steps := []func(){
		func() {
			r.do(t, blockOf(t, retryPage, "--check"), "ok: the scheduler has its ACLs")
			r.do(t, "kubectl exec deployment/mail -c ackproxy -- /ackproxy validate --online", "only schedules the rounds")
			r.wantSidecarsUserRefused(t)
		},
		func() {
			r.killContainer(t, "-n ackproxy -l app.kubernetes.io/name=ackproxy-scheduler", "containerStatuses")
			script(t, r.dir, "kubectl delete pod -n ackproxy -l app.kubernetes.io/name=ackproxy-scheduler")
		},
		func() { r.killContainer(t, "-l app=billing", "initContainerStatuses") },
		func() { check(t, broker.Kill()) },
		func() { check(t, broker.Restart(t.Context())) },
	}

	startedAt := time.Now()
	for i, step := range steps {
		r.produceJobs(t)
		step()
		stepEnd := startedAt.Add(*outage * time.Duration(i+1) / time.Duration(len(steps)))
		check(t, kafka.Sleep(t.Context(), time.Until(stepEnd)))
	}
}

// wantSidecarsUserRefused shows that the proxy role is not enough for a scheduler, and that the check says so.
func (r *retries) wantSidecarsUserRefused(t *testing.T) {
	out := r.do(t, "! kubectl exec deployment/billing -c ackproxy -- /ackproxy dlq scheduler --check", "problem: ")
	for _, want := range []string{
		"ackproxy-redrive.history: the scheduler lacks Read, Write",
		"lacks Read on the group ackproxy-redrive.scheduler.",
		"lacks Write on the transactional ids",
		"lacks Describe on all groups",
		"ackproxy-scheduled.dlq.orders: the scheduler lacks Delete",
		" orders: the scheduler lacks Write",
		"retry.mail.letters: the scheduler lacks Write",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("want %q in the output above", want)
		}
	}
}

// killContainer sends SIGKILL to the first container of the first pod that a selector finds.
func (r *retries) killContainer(t *testing.T, selector, statuses string) {
	id := script(t, r.dir, "kubectl get pods "+selector+" -o 'jsonpath={.items[0].status."+statuses+"[0].containerID}'")
	run(t, "", "ctr", "-a", r.nodeDir+"/containerd.sock", "-n", "k8s.io", "tasks", "kill", "-s", "KILL",
		strings.TrimPrefix(id, "containerd://"))
}

func (r *retries) wantOnlyHopelessJobOpen(t *testing.T, dlqTopic string) {
	list := func(filter string) (letters []redrive.Letter) {
		out := script(t, r.dir, "ackproxy dlq show -o json --command-config operator.properties --topic "+dlqTopic+" "+filter)
		for decoder := json.NewDecoder(strings.NewReader(out)); decoder.More(); {
			letters = append(letters, redrive.Letter{})
			check(t, decoder.Decode(&letters[len(letters)-1]))
		}
		return letters
	}

	var open []redrive.Letter
	testkit.Within(t, 10*time.Minute, "the last round in "+dlqTopic, func() bool {
		check(t, kafka.Sleep(t.Context(), 5*time.Second))
		open = list("--filter state=open")
		return len(open) > 0 && len(list("--filter state=scheduled")) == 0
	})
	if len(open) != 1 || open[0].Rounds != r.rounds || open[0].ValueBytes != len(hopelessJob) {
		t.Errorf("got the open dead letters %+v, want only the hopeless job, after %d rounds", open, r.rounds)
	}
}
