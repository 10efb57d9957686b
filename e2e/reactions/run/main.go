// Command run tries share consumers with each error that a broker can answer, and writes what they do into e2e/reactions/README.md.
//
//	go run ./e2e/reactions/run -write e2e/reactions/README.md
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/e2e/reactions"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// The table stands between these lines.
const begin, end = "<!-- make chaos-table -->\n", "<!-- end -->\n"

func main() {
	page := flag.String("write", "", "page to write the table to; standard output where there is none")
	flag.Parse()
	if err := run(*page); err != nil {
		fmt.Fprintln(os.Stderr, "reactions:", err)
		os.Exit(1)
	}
}

func run(page string) error {
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	dir, err := os.MkdirTemp("", "reactions-")
	if err != nil {
		return err
	}
	c, err := kafka.Boot(ctx, kafka.Options{Version: kafka.Versions[0], Nodes: 1})
	if err != nil {
		return err
	}
	defer c.Close()
	table, err := reactions.Run(ctx, c, dir)
	if err != nil {
		return fmt.Errorf("%w; files are kept in %s", err, dir)
	}
	text := markdown(c.Version, table)
	if page == "" {
		fmt.Print(text)
		return os.RemoveAll(dir)
	}
	old, err := os.ReadFile(page)
	if err != nil {
		return err
	}
	before, rest, ok := strings.Cut(string(old), begin)
	_, after, closed := strings.Cut(rest, end)
	if !ok || !closed {
		return fmt.Errorf("%s has no %q", page, begin)
	}
	if err := os.WriteFile(page, []byte(before+begin+text+end+after), 0o644); err != nil {
		return err
	}
	return os.RemoveAll(dir)
}

// row has the reactions of all clients. Errors with the same reactions share a row.
type row struct {
	to      string
	what    [3]string
	slowest [3]time.Duration
	errors  []string
}

// clients has the columns of the table.
var clients = [3]client.Kind{client.Java, client.Python, client.Kgo}

func markdown(version string, t reactions.Table) string {
	var rows []*row
	for _, api := range []chaos.API{chaos.ShareFetch, chaos.ShareAcknowledge, chaos.ShareGroupHeartbeat} {
		for _, c := range chaos.Codes() {
			if c.API == api {
				rows = add(rows, c, t)
			}
		}
	}
	var b strings.Builder
	fmt.Fprintf(&b, "Tested with Apache Kafka %s, one error at a time. The time is how long it took, at most, until the broker accepted an\n"+
		"acknowledgement again.\n\n", version)
	b.WriteString("| answer to | error | Java 4.4.0 | librdkafka 2.16 | franz-go |\n|---|---|---|---|---|\n")
	for _, r := range rows {
		fmt.Fprintf(&b, "| %s | %s |", r.to, strings.Join(r.errors, ", "))
		for i, what := range r.what {
			if !strings.Contains(what, "**") {
				what += fmt.Sprintf("; %.1f s", r.slowest[i].Seconds())
			}
			b.WriteString(" " + what + " |")
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// add adds an error to the row with the same reactions, or creates that row.
func add(rows []*row, c chaos.Code, t reactions.Table) []*row {
	to := t[c]
	r := &row{to: c.API.String()}
	switch {
	case c.API == chaos.ShareGroupHeartbeat:
	case c.Whole:
		r.to += ", as a whole"
	default:
		r.to += ", for a partition"
	}
	for i, kind := range clients {
		r.what[i], r.slowest[i] = to[kind].To(c.Name), to[kind].Recovered
	}
	if i := slices.IndexFunc(rows, func(o *row) bool { return o.to == r.to && o.what == r.what }); i >= 0 {
		for k := range clients {
			rows[i].slowest[k] = max(rows[i].slowest[k], r.slowest[k])
		}
		r = rows[i]
	} else {
		rows = append(rows, r)
	}
	name := "`" + c.Name + "`"
	if dependsOnPhase(c, t) {
		name += " with `phase: " + c.Phase.String() + "`"
	}
	if !slices.Contains(r.errors, name) {
		r.errors = append(r.errors, name)
	}
	return rows
}

// dependsOnPhase reports whether a client reacts differently to the same error in the other phase.
func dependsOnPhase(c chaos.Code, t reactions.Table) bool {
	other := c
	other.Phase ^= 1
	if t[other] == nil {
		return false
	}
	return slices.ContainsFunc(clients[:], func(kind client.Kind) bool { return t[c][kind].To(c.Name) != t[other][kind].To(c.Name) })
}
