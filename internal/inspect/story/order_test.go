package story

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

// clockOffsets has the error of each proxy's clock, in seconds. They agree within MaxSkew.
var clockOffsets = []float64{-2, 0, 2}

// trueDelivery is a delivery at its true time.
type trueDelivery struct {
	second float64
	proxy  int
	count  int
	ending string // the type of an acknowledgement, or the reason of a lapse
}

// storyOf returns the story that the logs of the proxies give. The member of a delivery is named after its index.
func storyOf(t *testing.T, deliveries []trueDelivery) *Story {
	t.Helper()
	log := new(diary)
	for i, d := range deliveries {
		member := fmt.Sprint(i)
		second := d.second + clockOffsets[d.proxy]
		log.got(second, member, d.count)
		if strings.HasSuffix(d.ending, "_closed") {
			log.lapsed(second+0.1, member, d.count, d.ending)
		} else {
			log.said(second+0.1, member, d.ending, accepted)
		}
		for j := len(log.lines) - 2; j < len(log.lines); j++ {
			log.lines[j] = strings.Replace(log.lines[j], `"s/1"`, fmt.Sprintf(`"s/%d"`, d.proxy), 1)
		}
	}
	return Build(7, log.events(t), Log{})[0]
}

func TestOrderAroundReset(t *testing.T) {
	for name, c := range map[string]struct {
		deliveries []trueDelivery
		want       string
	}{
		"the clocks put a redelivery beside the replay": {
			[]trueDelivery{{10, 0, 1, "release"}, {11.5, 2, 2, "accept"}, {16, 1, 1, "accept"}},
			"accepted: 1 to 0 release, 1 to 2 accept, 2 to 1 accept"},
		"and the replay ends differently": {
			[]trueDelivery{{10, 0, 1, "release"}, {11.5, 2, 2, "accept"}, {16, 1, 1, "reject"}},
			"unknown: 1 to 0 release, 1 to 2 reject, 2 to 1 accept"},
		"without a reset, a higher count shows that an acknowledgement had no effect": {
			[]trueDelivery{{10, 0, 1, "accept"}, {10, 1, 2, "reject"}},
			"rejected: 1 to 0 accept, 2 to 1 reject"},
		"also if a new leader has repeated the count": {
			[]trueDelivery{{5, 2, 1, "broker_closed"}, {12, 0, 1, "accept"}, {12, 1, 2, "reject"}},
			"rejected: 1 to 0 broker_closed, 1 to 1 accept, 2 to 2 reject"},
		"also in the replay of a record that was settled long ago": {
			[]trueDelivery{{10, 0, 1, "release"}, {11, 0, 2, "accept"}, {99, 0, 1, "accept"}, {99, 1, 2, "reject"}},
			"rejected: 1 to 0 release, 2 to 1 accept, 1 to 2 accept, 2 to 3 reject"},
		"a waiting record is replayed, and released again": {
			[]trueDelivery{{10, 0, 1, "release"}, {30, 2, 1, "release"}, {31, 1, 2, "accept"}},
			"accepted: 1 to 0 release, 1 to 1 release, 2 to 2 accept"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := short(storyOf(t, c.deliveries)); got != c.want {
				t.Errorf("story: got %s\nwant %s", got, c.want)
			}
		})
	}
}

// drawPass draws the deliveries of a record until it is settled.
func drawPass(rng *rand.Rand, second float64) (deliveries []trueDelivery) {
	last := 1 + rng.IntN(3)
	for count := 1; count <= last; count++ {
		endings := []string{"release", "session_closed"}
		if count == last {
			endings = []string{"accept", "reject"}
		}
		deliveries = append(deliveries, trueDelivery{second, rng.IntN(len(clockOffsets)), count, endings[rng.IntN(2)]})
		second += 0.2 + 4*rng.Float64()
	}
	return deliveries
}

// The state after a reset is that of the replay. It may be unknown only if the clocks cannot tell which came first.
func TestStateAfterResetIsTrueOrUnknown(t *testing.T) {
	for seed := range uint64(2000) {
		rng := rand.New(rand.NewPCG(seed, 0))
		before := drawPass(rng, 10)
		pause := 1 + 12*rng.Float64()
		deliveries := append(before, drawPass(rng, before[len(before)-1].second+pause)...)
		want := map[string]State{"accept": Accepted, "reject": Rejected}[deliveries[len(deliveries)-1].ending]

		s := storyOf(t, deliveries)
		if s.State != want && (s.Cause != AmbiguousOrder || pause > 2*MaxSkew.Seconds()) {
			t.Errorf("seed %d: state of %v: got %s, want %s", seed, deliveries, short(s), want)
		}
	}
}
