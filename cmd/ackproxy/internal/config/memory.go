package config

import (
	"encoding/json"
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

// Memory has what follows from the memory limit, apart from settings. Without a limit, all of it is zero.
type Memory struct {
	AuditQueue    int64    // bytes of events that wait to be encoded, in all audit logs; 0: the default of each
	RecentLines   int64    // bytes of lines for the web UI and tail; 0: the default
	LargestBatch  int64    // bytes of a record batch that is fetched again, or of the window of its codec
	LargestRecord int64    // bytes of a record in a compressed batch
	Lowered       []string // the budgets that were lowered, as "path=size"

	// Stock has the part of the limit for each stock plugin, by the policy's name, and Proxy what is left. In bytes;
	// both are zero without stock plugins.
	Stock map[string]int64
	Proxy int64
}

const (
	// Budgets that are not set shrink together, to scale/fullScale of their defaults.
	fullScale = 1024
	// minScale still leaves max_record room for the largest record that brokers accept by default.
	minScale = 20

	// minBatchBytes is the window that zstd may ask for at its usual levels, whatever the size of the batch.
	minBatchBytes = 8 << 20
	// defaultFetchBytes is how many bytes the client libraries ask for by default.
	defaultFetchBytes = 50 << 20
	// refetchTime is added to the timeout of a dlq policy that must fetch records again. It is half of the default
	// lock, less the policy's default budget.
	refetchTime = 13 * time.Second
)

// budget is a setting that limits memory.
type budget struct {
	path       string
	bytes      int64 // as set, or the default
	isExplicit bool
}

func (b budget) bytesAtScale(scale int) int64 {
	if b.isExplicit {
		return b.bytes
	}
	return b.bytes / fullScale * int64(scale)
}

// dlqBudgets are the budgets of a dlq policy.
type dlqBudgets struct {
	policy            *Policy
	config            dlq.Config
	written           map[string]json.RawMessage // the keys of policy.Config
	memory, maxRecord budget
}

// configAtScale returns the policy's configuration at a scale. max_record shrinks as late as possible, because a larger
// record loses its payload. Smaller values of the other budgets only cost time.
func (d *dlqBudgets) configAtScale(scale int) *dlq.Config {
	c := d.config
	c.Memory = d.memory.bytesAtScale(scale)
	if d.maxRecord.isExplicit {
		c.Memory = max(c.Memory, c.MaxRecord)
	} else if d.memory.isExplicit {
		c.MaxRecord = min(c.MaxRecord, 2*d.maxRecord.bytesAtScale(scale))
	} else {
		c.MaxRecord = min(c.MaxRecord, c.Memory)
	}
	return &c
}

// budgets are all budgets of a configuration.
type budgets struct {
	buffered, recordCache budget
	cachesRecords         bool // a policy may read records; otherwise recordCache takes no memory
	dlqPolicies           []dlqBudgets
}

// totalBytesAtScale returns the bytes that the budgets allow together at a scale.
func (b *budgets) totalBytesAtScale(scale int) int64 {
	n := b.buffered.bytesAtScale(scale)
	if b.cachesRecords {
		n += b.recordCache.bytesAtScale(scale)
	}
	for i := range b.dlqPolicies {
		n += b.dlqPolicies[i].configAtScale(scale).MostMemory()
	}
	return n
}

// maxScaleThatFits returns the largest scale at which the budgets fit into so many bytes, but at least minScale.
func (b *budgets) maxScaleThatFits(bytes int64) int {
	tooLarge := sort.Search(fullScale+1, func(scale int) bool { return b.totalBytesAtScale(scale) > bytes })
	return max(tooLarge-1, minScale)
}

// listActive returns the budgets that take memory.
func (b *budgets) listActive() []budget {
	all := []budget{b.buffered}
	if b.cachesRecords {
		all = append(all, b.recordCache)
	}
	for _, d := range b.dlqPolicies {
		all = append(all, d.memory, d.maxRecord)
	}
	return all
}

// readBudgets returns the budgets of the configuration, or with defaults those that it would have if none were set.
func (l *loader) readBudgets(useDefaults bool) *budgets {
	usual := Defaults().Protocol
	defaultDLQ, _ := dlq.ParseWithUpstream(nil, l.config.Upstream.Client()) // the defaults are valid
	read := func(path string, set bool, value, otherwise int64) budget {
		if set && !useDefaults {
			return budget{path: path, bytes: value, isExplicit: true}
		}
		return budget{path: path, bytes: otherwise}
	}

	readProtocol := func(path string, value, otherwise int64) budget {
		_, set := l.origins[path]
		return read(path, set, value, otherwise)
	}

	b := &budgets{
		buffered:      readProtocol("protocol.max_buffered", l.config.Protocol.MaxBuffered, usual.MaxBuffered),
		recordCache:   readProtocol("protocol.keep_records", l.config.Protocol.KeepRecords, usual.KeepRecords),
		cachesRecords: l.config.Rules != "",
	}

	for i := range l.config.Policies {
		p := &l.config.Policies[i]
		mayReadRecords := p.Implementation() == "" || p.Implementation() == "dlq" || p.Builtin == Rules
		b.cachesRecords = b.cachesRecords || mayReadRecords

		if p.Implementation() != "dlq" {
			continue
		}

		d := dlqBudgets{policy: p, written: map[string]json.RawMessage{}}
		d.config = p.settings.DLQ
		if len(p.Config) > 0 && string(p.Config) != "null" {
			_ = json.Unmarshal(p.Config, &d.written) // it has just been parsed
		}

		d.memory = read(policySettingPath(i, "config.memory"), d.written["memory"] != nil, d.config.Memory,
			defaultDLQ.Memory)
		d.maxRecord = read(policySettingPath(i, "config.max_record"), d.written["max_record"] != nil,
			d.config.MaxRecord, defaultDLQ.MaxRecord)
		d.config.MaxRecord = d.maxRecord.bytes
		b.dlqPolicies = append(b.dlqPolicies, d)
	}

	return b
}

// fitBudgetsToMemory lowers the budgets that are not set until all fit the limit, and warns if they cannot.
func (l *loader) fitBudgetsToMemory(limit MemoryLimit) {
	if limit.Go == 0 {
		return
	}

	limit.stockPlugins = len(l.config.stockPlugins())
	available := limit.bytesForBudgets()
	b := l.readBudgets(false)

	// Budgets that are not set give way to those that are, but only down to half. A max_buffered that is far too large,
	// and hardly ever used, must not cost dead letters their payload.
	scale := max(b.maxScaleThatFits(available), l.readBudgets(true).maxScaleThatFits(available)/2)
	if need := b.totalBytesAtScale(scale); need > available {
		l.warnBudgetsExceedLimit(b, limit, need)
	}

	m := &l.config.Memory
	m.LargestBatch = max(available/3, minBatchBytes)
	m.LargestRecord = m.LargestBatch / 4

	if queue := limit.Go / 8; queue < 64<<20 {
		m.AuditQueue = queue
		m.RecentLines = min(queue/4, 4<<20)
	}

	l.config.divideMemoryAmongStockPlugins(limit, b, scale)
	protocol := &l.config.Protocol
	protocol.MaxBuffered = m.recordIfLowered(b.buffered, b.buffered.bytesAtScale(scale))

	if b.cachesRecords {
		protocol.KeepRecords = m.recordIfLowered(b.recordCache, b.recordCache.bytesAtScale(scale))
	}

	refetches := scale < fullScale && min(protocol.KeepRecords, protocol.MaxBuffered/4) < defaultFetchBytes
	for _, d := range b.dlqPolicies {
		c := d.configAtScale(scale)
		m.LargestBatch = max(m.LargestBatch, c.MaxRecord+1<<20)
		m.LargestRecord = max(m.LargestRecord, c.MaxRecord)

		if scale == fullScale {
			continue
		}

		d.written["memory"] = json.RawMessage(fmt.Sprint(m.recordIfLowered(d.memory, c.Memory)))
		d.written["max_record"] = json.RawMessage(fmt.Sprint(m.recordIfLowered(d.maxRecord, c.MaxRecord)))
		lowered, _ := json.Marshal(d.written) // all values are JSON
		d.policy.SetConfig(lowered)

		if refetches && c.Source != nil && d.policy.Timeout == 0 {
			d.policy.Timeout = c.Budget + refetchTime
		}

		losesPayload := refetches && c.Source == nil && !c.OmitPayload
		if losesPayload && !b.recordCache.isExplicit {
			path := strings.TrimSuffix(d.memory.path, ".memory")
			l.warnAt(l.nearestOrigin(path), path,
				fmt.Sprintf("%s lowers protocol.keep_records to %s and there is no source, so dead letters from larger fetches will have no payload",
					limit, settings.FormatSize(protocol.KeepRecords)), "set source, or raise the limit")
		}
	}
}

// recordIfLowered returns the new size of a budget, and adds it to Lowered if it is lower.
func (m *Memory) recordIfLowered(b budget, bytes int64) (newSize int64) {
	if bytes < b.bytes {
		m.Lowered = append(m.Lowered, b.path+"="+settings.FormatSize(bytes))
	}
	return bytes
}

// warnBudgetsExceedLimit names the budgets that are set and too large. If there is none, the limit itself is too small.
func (l *loader) warnBudgetsExceedLimit(b *budgets, limit MemoryLimit, need int64) {
	set := slices.DeleteFunc(b.listActive(), func(one budget) bool { return !one.isExplicit })
	unset := l.readBudgets(true)
	if len(set) == 0 ||
		(unset.totalBytesAtScale(minScale) > limit.bytesForBudgets() && need <= unset.totalBytesAtScale(minScale)) {
		l.warnAt(origin{file: FromEnvironment}, "",
			fmt.Sprintf("%s is too small even for the smallest budgets, so ackproxy may be killed under load", limit),
			"raise the limit")
		return
	}

	var names []string
	largest := set[0]
	for _, one := range set {
		names = append(names, one.path+" is "+settings.FormatSize(one.bytes))
		if one.bytes > largest.bytes {
			largest = one
		}
	}

	problem := fmt.Sprintf(
		"%s has room for budgets of %d MiB, but they are %d MiB together, so ackproxy may be killed under load: %s",
		limit, limit.bytesForBudgets()>>20, (need+1<<20-1)>>20, strings.Join(names, ", "))
	l.warnAt(l.nearestOrigin(largest.path), largest.path, problem,
		"remove these settings so that they adapt to the memory limit, or lower them, or raise the limit")
}
