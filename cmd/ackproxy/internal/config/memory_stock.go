package config

import (
	"slices"
)

// stockBase is what the process of a stock plugin needs without any work, in bytes. Its code is shared with the proxy.
const stockBase = 12 << 20

func (c *Config) stockPlugins() []Policy {
	return slices.DeleteFunc(slices.Clone(c.Policies), func(p Policy) bool { return p.Plugin.Stock == "" })
}

// bytesWithoutPluginOverhead returns the limit without the base of each stock plugin.
func (m MemoryLimit) bytesWithoutPluginOverhead() int64 {
	return max(m.Go-int64(m.stockPlugins)*stockBase, m.Go/4)
}

// divideMemoryAmongStockPlugins gives each stock plugin its part of the limit. Each process collects its garbage by its
// own limit, so the limits together must not exceed the limit of the container.
func (c *Config) divideMemoryAmongStockPlugins(limit MemoryLimit, b *budgets, scale int) {
	m := &c.Memory
	if limit.stockPlugins == 0 {
		return
	}

	m.Proxy = limit.Go
	m.Stock = map[string]int64{}
	for _, p := range c.stockPlugins() {
		part := (limit.Go - limit.bytesWithoutPluginOverhead()) / int64(limit.stockPlugins)
		if p.Plugin.Stock == "audit" {
			part += limit.bytesWithoutPluginOverhead() / 8 / int64(c.AuditLogCount())
		}

		for _, d := range b.dlqPolicies {
			if d.policy.Name == p.Name {
				fraction := float64(d.configAtScale(scale).MostMemory()) / float64(b.totalBytesAtScale(scale))
				part += int64(fraction * float64(limit.bytesWithoutPluginOverhead()/8*7))
			}
		}

		m.Stock[p.Name] = part
		m.Proxy -= part
	}
}
