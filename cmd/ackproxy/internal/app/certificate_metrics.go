package app

import (
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/ackproxy/ackproxy/internal/certs"
)

const (
	daysLeftName = "ackproxy_certificate_days_left"
	daysLeftHelp = "Days until the proxy's certificate expires. " +
		"The sides upstream_ca and kafka_client_ca are trusted CAs, and also have the label subject."

	// minCALifetime keeps the alert quiet for CAs that are renewed automatically, shortly before they expire.
	minCALifetime = 30 * 24 * time.Hour
)

func daysUntil(t time.Time) float64 { return time.Until(t).Hours() / 24 }

// addCertExpiryMetric adds a metric with the fewest remaining days of some certificates. Each scrape also checks the
// files, so that the proxy warns even if no client connects.
func addCertExpiryMetric(r prometheus.Registerer, side string, statuses ...func() certs.Status) {
	promauto.With(r).NewGaugeFunc(prometheus.GaugeOpts{
		Name:        daysLeftName,
		Help:        daysLeftHelp,
		ConstLabels: prometheus.Labels{"side": side},
	}, func() float64 {
		var days []float64
		for _, status := range statuses {
			days = append(days, daysUntil(status().Expires))
		}
		return slices.Min(days)
	})
}

// caExpiryCollector exports the remaining days of the CAs on which connections to brokers depend.
type caExpiryCollector struct {
	upstream *certs.Client // may be nil
	own      []*certs.Client
}

var caDaysLeft = prometheus.NewDesc(daysLeftName, daysLeftHelp, []string{"side", "subject"}, nil)

// Describe implements prometheus.Collector. It describes nothing, because the registry would refuse a label that the
// released series of the metric do not have.
func (caExpiryCollector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c caExpiryCollector) Collect(metrics chan<- prometheus.Metric) {
	var upstream, own []certs.TrustedCA
	if c.upstream != nil {
		upstream = certs.TrustedCAs(c.upstream)
	}
	for _, client := range c.own {
		own = append(own, certs.TrustedCAs(client)...)
	}

	// One file needs one alert.
	own = slices.DeleteFunc(own, func(ca certs.TrustedCA) bool { return slices.Contains(upstream, ca) })
	collectCAs(metrics, "upstream_ca", upstream)
	collectCAs(metrics, "kafka_client_ca", own)
}

func collectCAs(metrics chan<- prometheus.Metric, side string, all []certs.TrustedCA) {
	firstExpiry := map[string]time.Time{} // by subject, which several files or keys may share
	for _, ca := range all {
		subject := strings.ToValidUTF8(ca.Subject, "?")
		known, isKnown := firstExpiry[subject]
		if ca.NotAfter.Sub(ca.NotBefore) >= minCALifetime && (!isKnown || ca.NotAfter.Before(known)) {
			firstExpiry[subject] = ca.NotAfter
		}
	}

	for subject, expiry := range firstExpiry {
		metrics <- prometheus.MustNewConstMetric(caDaysLeft, prometheus.GaugeValue, daysUntil(expiry), side, subject)
	}
}
