package meter

import (
	"sort"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
)

// histogramVec has a histogram for each group and topic. Unlike the histograms of the Prometheus client, it observes a
// value for any number of records in one step: a single range can have thousands.
type histogramVec struct {
	desc   *prometheus.Desc
	bounds []float64

	mu     sync.Mutex // guards series and their counts
	series map[[2]string]*histogram
}

// histogram is one series of a histogramVec.
type histogram struct {
	vec    *histogramVec
	counts []uint64 // by bucket, not cumulative; the last is for values above all bounds
	sum    float64
}

func newHistogramVec(name, help string, bounds []float64) *histogramVec {
	desc := prometheus.NewDesc(name, help, []string{"group", "topic"}, nil)
	return &histogramVec{desc: desc, bounds: bounds, series: map[[2]string]*histogram{}}
}

// getOrCreateSeries returns a series, and creates it at 0 if necessary.
func (v *histogramVec) getOrCreateSeries(group, topic string) *histogram {
	v.mu.Lock()
	defer v.mu.Unlock()
	labels := [2]string{group, topic}
	if v.series[labels] == nil {
		v.series[labels] = &histogram{vec: v, counts: make([]uint64, len(v.bounds)+1)}
	}
	return v.series[labels]
}

func (v *histogramVec) deleteSeries(group, topic string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.series, [2]string{group, topic})
}

func (h *histogram) observeForRecords(value float64, records int64) {
	bucket := sort.SearchFloat64s(h.vec.bounds, value)
	h.vec.mu.Lock()
	defer h.vec.mu.Unlock()
	h.counts[bucket] += uint64(records)
	h.sum += value * float64(records)
}

// Describe implements prometheus.Collector.
func (v *histogramVec) Describe(out chan<- *prometheus.Desc) { out <- v.desc }

// Collect implements prometheus.Collector.
func (v *histogramVec) Collect(out chan<- prometheus.Metric) {
	for _, metric := range v.snapshotMetrics() { // a slow reader of out must not hold the lock
		out <- metric
	}
}

func (v *histogramVec) snapshotMetrics() []prometheus.Metric {
	v.mu.Lock()
	defer v.mu.Unlock()

	metrics := make([]prometheus.Metric, 0, len(v.series))
	for labels, h := range v.series {
		buckets := make(map[float64]uint64, len(v.bounds))
		var total uint64
		for i, bound := range v.bounds {
			total += h.counts[i]
			buckets[bound] = total
		}
		total += h.counts[len(v.bounds)]
		metrics = append(metrics, prometheus.MustNewConstHistogram(v.desc, total, h.sum, buckets, labels[:]...))
	}

	return metrics
}
