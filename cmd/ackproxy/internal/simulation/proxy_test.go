//go:build simulation

package simulation

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
)

const (
	bootstrapPort = 29692
	auditFile     = "audit.jsonl"
	// killedSuffix marks the copy of a disk that is taken at a kill. It exists until the proxy's goroutines have ended.
	killedSuffix = ".killed"
)

func proxyName(site int) string         { return fmt.Sprint("proxy-", site) }
func (w *world) diskOf(site int) string { return filepath.Join(w.dir, proxyName(site)) }

// instanceOf returns the name that the proxy of a site has now.
func (w *world) instanceOf(site int) string {
	if n := w.renamings[site].Load(); n > 0 {
		return fmt.Sprint(proxyName(site), "-", n)
	}
	return proxyName(site)
}

func auditFilesOn(disk string) []string { return must(filepath.Glob(filepath.Join(disk, "*.jsonl"))) }

// loseDisk removes the state of a dead proxy. If its log is moved away too, as a collector would keep it, then the next
// run cannot report the kill.
func (w *world) loseDisk(site int, movesLog bool) {
	disk := w.diskOf(site)
	check(os.RemoveAll(filepath.Join(disk, "state")))
	if movesLog {
		collected := fmt.Sprintf("collected-%d.jsonl", w.now().Milliseconds())
		err := os.Rename(filepath.Join(disk, auditFile), filepath.Join(disk, collected))
		if !errors.Is(err, fs.ErrNotExist) { // another step may have moved it
			check(err)
		}
	}
}

// auditFiles returns the files that the proxies write, or nil while a killed proxy may still write to one.
func (w *world) auditFiles() (files []string) {
	for i := range w.proxies {
		if _, err := os.Stat(w.diskOf(1+i) + killedSuffix); err == nil {
			return nil
		}
		files = append(files, auditFilesOn(w.diskOf(1+i))...)
	}
	return files
}

// copyAuditFiles copies the audit files as they are now.
func (w *world) copyAuditFiles(dir string) (files []string) {
	check(os.MkdirAll(dir, 0o700))
	for i := range w.proxies {
		originals := auditFilesOn(w.diskOf(1+i) + killedSuffix)
		if originals == nil {
			originals = auditFilesOn(w.diskOf(1 + i))
		}
		for _, original := range originals {
			name := filepath.Join(dir, proxyName(1+i)+"-"+filepath.Base(original))
			check(os.WriteFile(name, must(os.ReadFile(original)), 0o600))
			files = append(files, name)
		}
	}
	return files
}

func (w *world) proxyConfig(site int) config.Config {
	disk := w.diskOf(site)
	var bootstrap, nodes []string
	for node := range w.plan.Brokers {
		bootstrap = append(bootstrap, fmt.Sprintf("%q", brokerAddress(site, node)))
		nodes = append(nodes, fmt.Sprintf("%d: %q", node, brokerAddress(site, node)))
	}

	text := fmt.Sprintf("listen: {bootstrap: '%s:%d', broker_ports: {base: 29700}}\n", siteHost(site), bootstrapPort)
	text += fmt.Sprintf("upstream: {bootstrap: [%s], nodes: {%s}}\n", strings.Join(bootstrap, ", "),
		strings.Join(nodes, ", "))
	text += fmt.Sprintf("admin: {listen: none}\nstate: {dir: %q}\n", filepath.Join(disk, "state"))
	if w.plan.HasDLQ {
		text += fmt.Sprintf("policies: [{name: dlq, builtin: dlq, config: {infer: %t}}]\n", w.plan.Infers)
	}

	sources := config.Sources{
		File:     filepath.Join(disk, "ackproxy.yaml"),
		Builtins: app.Builtins(),
		Audit:    []string{"file:" + filepath.Join(disk, auditFile)},
	}
	if w.plan.HasAuditTopic {
		sources.Audit = append(sources.Audit, "kafka:"+auditTopic)
	}
	check(os.MkdirAll(disk, 0o700))
	check(os.WriteFile(sources.File, []byte(text), 0o600))

	c, report := config.Load(sources)
	if len(report.Problems) > 0 {
		panic(fmt.Sprint(report.Problems))
	}
	return c
}

func (w *world) startProxy(site int) stopFunc {
	log := zerolog.Nop()
	if *printsProxyLog {
		log = zerolog.New(os.Stderr).Level(zerolog.InfoLevel).With().Timestamp().Str("proxy", proxyName(site)).Logger()
	}
	proxy := must(app.New(context.Background(), w.proxyConfig(site), log, app.Options{Instance: w.instanceOf(site)}))
	proxy.Start()

	return func(isKill bool) {
		if isKill {
			w.killProxy(proxy, site)
			return
		}
		// App.Drain would end the backoffs of the whole process for good. An error says that events are left for the
		// next start, as in an outage.
		_ = proxy.Stop(context.Background())
	}
}

// killProxy cannot kill goroutines. So the proxy loses its network and stops, and its disk is put back as it was.
func (w *world) killProxy(proxy *app.App, site int) {
	host, disk := siteHost(site), w.diskOf(site)
	time.Sleep(time.Nanosecond) // all goroutines are at rest now
	copyDisk(disk, disk+killedSuffix)
	w.network.killProcessAt(host)
	defer w.network.block(func(r route) bool { return r.from == host || r.to == host }, false)()

	endedCtx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = proxy.Stop(endedCtx) // it had no time
	check(os.RemoveAll(disk))
	check(os.Rename(disk+killedSuffix, disk))
}

// copyDisk keeps the modes, which os.CopyFS would widen.
func copyDisk(from, to string) {
	check(os.Mkdir(to, 0o700))
	for _, entry := range must(os.ReadDir(from)) {
		source, target := filepath.Join(from, entry.Name()), filepath.Join(to, entry.Name())
		if entry.IsDir() {
			copyDisk(source, target)
		} else {
			check(os.WriteFile(target, must(os.ReadFile(source)), must(entry.Info()).Mode()))
		}
	}
}
