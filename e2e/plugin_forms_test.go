//go:build unix

package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// policyForms has the key that runs a policy in the proxy, or as a stock plugin.
var policyForms = map[string]string{"builtin": "builtin: %s", "stock": "plugin: {stock: %s}"}

// writeFormConfig writes a configuration with audit, endpoints and dlq in one form. It returns the arguments for the
// proxy, and the file of that audit policy.
func writeFormConfig(t testing.TB, form string, infer bool) (args []string, auditFile string) {
	directory := dir(t)
	auditFile = filepath.Join(directory, "copy.jsonl")
	as := func(name string) string { return fmt.Sprintf(policyForms[form], name) }
	text := fmt.Sprintf(`policies:
  - {name: copy, %s, config: {deliveries: true, sinks: [{type: file, path: %q}]}}
  - {name: addresses, %s, config: {rules: [{match: {client_id: "edge-*"}, advertise: edge.example.com}]}}
  - {name: dlq, %s, timeout: 1m, config: {topic: "dlq.{group}", budget: 10s, infer: %v}}`,
		as("audit"), auditFile, as("endpoints"), as("dlq"), infer)

	file := filepath.Join(directory, "ackproxy.yaml")
	noError(t, os.WriteFile(file, []byte(text), 0o600))
	return []string{"-c", file}, auditFile
}

// TestStockPluginsEqualBuiltins sends the same traffic through both forms. Of the restrictions in the manual, two
// apply to this traffic: stream.id ends with -plugin, and an inferred dead letter has its payload from the source.
func TestStockPluginsEqualBuiltins(t *testing.T) {
	c := sharedCluster(t, oneBroker)
	source := &rulesRig{T: t, cluster: c, topic: "forms"}
	topicID, err := c.CreateTopic(t.Context(), source.topic, 1)
	noError(t, err)
	source.produce(formRecords)

	compareForms := func(t *testing.T, infer bool) {
		builtin := &formRig{rulesRig: *source, topicID: topicID, form: "builtin", infer: infer}
		stock := &formRig{rulesRig: *source, topicID: topicID, form: "stock", infer: infer}
		sideBySide(t, map[string]func(*testing.T){"builtin": builtin.run, "stock": stock.run})
		for subject, want := range builtin.results {
			if got := stock.results[subject]; got != want {
				t.Errorf("%s of the stock plugins:\n got %s\nwant %s", subject, got, want)
			}
		}
		if got, want := len(stock.results), len(builtin.results); got != want {
			t.Errorf("got %d results of the stock plugins, want %d", got, want)
		}
	}

	sideBySide(t, map[string]func(*testing.T){
		"infer": func(t *testing.T) { compareForms(t, true) },
		"plain": func(t *testing.T) { compareForms(t, false) },
	})
}

const (
	formRecords = 6
	formLimit   = 4 // not the default, so a form must have it from the brokers
)

type formRig struct {
	rulesRig
	topicID [16]byte
	form    string
	infer   bool

	conn    *attack.Conn
	member  attack.Member
	results map[string]string // by subject, without what differs between any two runs
}

func (r *formRig) run(t *testing.T) {
	r.T = t
	r.member.Group = group(t, r.cluster, "g", map[string]string{
		"share.delivery.count.limit":    fmt.Sprint(formLimit),
		"share.record.lock.duration.ms": "15000",
	})
	_, err := r.cluster.CreateTopic(t.Context(), "dlq."+r.member.Group, 1)
	rules := filepath.Join(dir(t), "rules.yaml")
	const retry = "rules: [{name: retry, match: {topic: forms, partitions: [0], offsets: 1, type: reject}, do: {change: release}}]"
	noError(t, err, os.WriteFile(rules, []byte(retry), 0o600))

	program, err := gateway.PlainProgram()
	noError(t, err)
	args, auditFile := writeFormConfig(t, r.form, r.infer)
	r.proxy = proxy(t, r.cluster, gateway.Options{Program: program, Args: append(args, "--rules", rules)})
	ownFile := r.proxy.Audit
	r.proxy.Audit = auditFile

	r.sendTraffic()
	noError(t, r.proxy.Stop())

	r.results = map[string]string{}
	r.collectEvents()
	r.collectDeadLetters()
	r.collectReport()
	for offset := range formRecords {
		record := fmt.Sprint("forms/0/", offset)
		alone := r.normalize(r.read("explain", "-o", "json", record))
		r.results["explain "+record] = alone
		if r.form != "stock" {
			continue
		}
		if got := r.normalize(r.read("explain", "-o", "json", record, ownFile)); got != alone {
			t.Errorf("explain with both logs:\n got %s\nwant %s", got, alone)
		}
	}
}

func (r *formRig) sendTraffic() {
	r.join("AAAAAAAAAAAAAAAAAAAAAg")

	// While the first lock expires, both forms learn the limit. On a busy machine, that takes longer than a rule waits.
	r.acquire(0)
	r.awaitLapses(event.TypeLeaseLapsed, 1, 0)
	r.work(0, 1, policy.Renew)
	r.acknowledge(0, policy.Accept)
	r.work(1, formLimit, policy.Reject) // the rule retries it
	r.work(2, formLimit, policy.Release)

	// The consumer dies during the last attempt.
	r.work(3, formLimit-1, policy.Release)
	r.acquire(3)
	noError(r, r.conn.Close())
	r.awaitLapses(event.TypePresumedArchived, 1, 1)

	// The next consumer hangs during the last attempt.
	r.join("AAAAAAAAAAAAAAAAAAAAAw")
	r.work(4, 1, policy.Accept)
	r.work(5, formLimit-1, policy.Release)
	r.acquire(5)
	r.awaitLapses(event.TypePresumedArchived, 2, 2)
	noError(r, r.conn.Close())
}

func (r *formRig) join(memberID string) {
	var err error
	r.conn, err = attack.Dial(r.proxy.Bootstrap(), "")
	noError(r, err)
	r.member.ID = memberID
	r.member.Epoch = 0
	_, err = r.conn.Ask(&kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &r.topic}}})
	noError(r, err, r.conn.Join(r.member, r.topic))
}

func (r *formRig) work(offset int64, attempts int, ackType int8) {
	for range attempts {
		r.acquire(offset)
		r.acknowledge(offset, ackType)
	}
}

func (r *formRig) acquire(want int64) {
	if got, err := r.conn.Acquire(&r.member, r.topicID, 1); err != nil || got != want {
		r.Fatalf("got the offset %d and the error %v, want %d", got, err, want)
	}
}

func (r *formRig) acknowledge(offset int64, ackType int8) {
	request := r.member.Acknowledge(attack.Ack{Topic: r.topicID, First: offset, Last: offset, Types: []int8{ackType}})
	request.(*kmsg.ShareAcknowledgeRequest).IsRenewAck = ackType == policy.Renew
	response, err := r.conn.Ask(request)
	noError(r, err)
	if code := attack.Code(response, r.topicID); code != 0 {
		r.Fatalf("type %d for the offset %d: got the error %d, want none", ackType, offset, code)
	}
	r.member.Epoch++
}

// awaitLapses waits until the log has so many lapses of a type, and with infer so many events about dead letters.
func (r *formRig) awaitLapses(eventType string, wantLapses, wantDeadLetters int) {
	testkit.Within(r, 2*time.Minute, fmt.Sprint(wantLapses, " of ", eventType), func() bool {
		lapses := r.lines(func(e *event.Event) bool { return e.Type == eventType && e.Lease.Reason != event.ReasonReleased })
		deadLetters := r.lines(func(e *event.Event) bool { return e.Type == event.TypeDeadLetter })
		return len(lapses) == wantLapses && (!r.infer || len(deadLetters) == wantDeadLetters)
	})
}

// collectEvents leaves out the events that count empty fetches, or that are about the process: time decides their number.
func (r *formRig) collectEvents() {
	text, err := os.ReadFile(r.proxy.Audit)
	noError(r, err)

	counts := map[string]int{}
	for line := range bytes.Lines(text) {
		e, err := event.Parse(line)
		noError(r, err)
		if strings.HasSuffix(e.Stream.ID, "-plugin") != (r.form == "stock") {
			r.Fatalf("got the stream %s, want only a plugin's stream to end with -plugin", e.Stream.ID)
		}
		if e.Type != event.TypeControl && e.Type != event.TypeRequests {
			counts[e.Type]++
			r.results[fmt.Sprint(e.Type, " ", counts[e.Type])] = r.normalize(line)
		}
	}

	if got, want := counts[event.TypeAcquire], 3+4*formLimit; got != want {
		r.Errorf("got %d deliveries in the log, want %d", got, want)
	}
}

func (r *formRig) collectDeadLetters() {
	letters, err := deadletter.Read(r.Context(), r.cluster.Bootstrap(), "dlq."+r.member.Group)
	noError(r, err)
	for i, letter := range letters {
		fields := map[string]string{"key": string(letter.Key), "value": string(letter.Value)}
		for _, header := range letter.Headers {
			fields[header.Key] = string(header.Value)
		}
		text, _ := json.Marshal(fields)
		r.results[fmt.Sprint("dead letter ", i)] = r.normalize(text)
	}

	if want := r.wantBalance().DeadLetter; int64(len(letters)) != want {
		r.Errorf("got %d dead letters, want %d", len(letters), want)
	}
}

func (r *formRig) wantBalance() ledger.Balance {
	if r.infer {
		return ledger.Balance{Offsets: formRecords, Accepted: 2, DeadLetter: 4}
	}
	return ledger.Balance{Offsets: formRecords, Accepted: 2, DeadLetter: 2, Lost: 2}
}

func (r *formRig) collectReport() {
	text := r.read("report", "-o", "json")
	r.results["report"] = r.normalize(text)

	var report findings.Report
	noError(r, json.Unmarshal(text, &report))
	if got, want := report.Topics[0].Balance, r.wantBalance(); got != want {
		r.Errorf("got the balance %+v, want %+v", got, want)
	}
}

var (
	// incidentalKey matches the fields that differ between two runs of the same form.
	incidentalKey  = regexp.MustCompile(`^(id|stream|.*_ms|correlation_id|session_epoch|.*sha256|connection|.*audit.ref|lines|timeline|series)$`)
	incidentalText = regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]+Z|127\.[\d.]+:\d+|(\\u003c)?[\d.]+ (ms|s|µs)\b`)
)

// normalize returns JSON without times, ports, ids and the name of the group.
func (r *formRig) normalize(text []byte) string {
	var value any
	noError(r, json.Unmarshal(text, &value))
	dropIncidentalFields(value)
	text, _ = json.Marshal(value)
	replacements := []string{r.member.Group, "GROUP", r.proxy.Audit, "FILE"}
	if r.infer { // the built-in policy may have to read the records of a closed connection again, too
		replacements = append(replacements, `payload":"refetched"`, `payload":"full"`)
	}
	return incidentalText.ReplaceAllString(strings.NewReplacer(replacements...).Replace(string(text)), "…")
}

func dropIncidentalFields(value any) {
	switch value := value.(type) {
	case []any:
		for _, element := range value {
			dropIncidentalFields(element)
		}
	case map[string]any:
		maps.DeleteFunc(value, func(key string, _ any) bool { return incidentalKey.MatchString(key) })
		for _, field := range value {
			dropIncidentalFields(field)
		}
	}
}
